{{- if .Values.speaker.enabled }}
{{- $values := .Values.speaker }}
{{- $own := dict "root" . "component" "speaker" }}
{{- $keys := ternary $values.memberlist.mlSecretKeyPath "/etc/ferrolb/gossip" (eq (include "ferrolb.gossipSecretKey" .) "secretkey") }}
{{- $routes := .Values.routeDistribution }}
{{- $excludes := or $values.excludeInterfaces.patterns (not $values.excludeInterfaces.enabled) }}
apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: {{ include "ferrolb.fullname" . }}-speaker
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "ferrolb.labels" . | nindent 4 }}
    app.kubernetes.io/component: speaker
  {{- if or $routes.enabled $routes.podNetwork.acceptUnenforcedPolicies $values.keepConnections (include "ferrolb.keepsReturnPath" .) }}
  annotations:
    {{- if $routes.enabled }}
    ferrolb.io/route-distribution: {{ default $routes.mode $routes.compat | quote }}
    {{- end }}
    {{- if $routes.podNetwork.acceptUnenforcedPolicies }}
    ferrolb.io/unenforced-policies: accepted
    {{- end }}
    {{- if $values.keepConnections }}
    # While this is there, a speaker that stops leaves its packet rules for the next one.
    ferrolb.io/keep-connections: "true"
    {{- end }}
    {{- if include "ferrolb.keepsReturnPath" . }}
    # The same for a return path, also if the values have lost it.
    ferrolb.io/return-path: {{ default "unset" .Values.returnPath.enabled | quote }}
    {{- end }}
  {{- end }}
spec:
  {{- with $values.revisionHistoryLimit }}
  revisionHistoryLimit: {{ . }}
  {{- end }}
  updateStrategy:
    {{- toYaml $values.updateStrategy | nindent 4 }}
  selector:
    matchLabels:
      {{- include "ferrolb.componentLabels" $own | nindent 6 }}
  template:
    metadata:
      labels:
        {{- mergeOverwrite (deepCopy (default dict $values.labels)) (include "ferrolb.componentLabels" $own | fromYaml) | toYaml | nindent 8 }}
      {{- with include "ferrolb.podAnnotations" $own }}
      annotations:
        {{- . | nindent 8 }}
      {{- end }}
    spec:
      serviceAccountName: {{ include "ferrolb.serviceAccountName" $own }}
      enableServiceLinks: false
      # It answers for addresses of the node's own network.
      hostNetwork: true
      # It hands its addresses over, which takes a second, and is gone.
      terminationGracePeriodSeconds: {{ $values.terminationGracePeriodSeconds }}
      {{- with .Values.imagePullSecrets }}
      imagePullSecrets:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with $values.priorityClassName }}
      priorityClassName: {{ . }}
      {{- end }}
      {{- with $values.runtimeClassName }}
      runtimeClassName: {{ . }}
      {{- end }}
      {{- $security := default dict $values.securityContext | deepCopy }}
      {{- if include "ferrolb.hasPodNetwork" . }}
      {{- /* SELinux denies a confined container the host's directories. */}}
      {{- $security = merge $security (dict "seLinuxOptions" (dict "type" "spc_t")) }}
      {{- end }}
      {{- with $security }}
      securityContext:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      containers:
        - name: speaker
          image: {{ include "ferrolb.image" $own }}
          {{- with include "ferrolb.pullPolicy" $own }}
          imagePullPolicy: {{ . }}
          {{- end }}
          command:
            - {{ include "ferrolb.command" $own }}
          args:
            {{- include "ferrolb.commonArgs" $own | trim | nindent 12 }}
            - --ml-bindport={{ $values.memberlist.mlBindPort }}
            {{- with $values.memberlist.mlBindAddrOverride }}
            - {{ printf "--ml-bindaddr=%s" . | quote }}
            {{- end }}
            {{- if eq (include "ferrolb.gossipSecretKey" .) "secretkey" }}
            - --ml-secret-key-path={{ $keys }}
            {{- else }}
            - --gossip-key-file={{ $keys }}/{{ default "keys" $values.gossip.existingSecretKey }}
            {{- end }}
            {{- with $values.gossip.profile }}
            - --gossip-profile={{ . }}
            {{- end }}
            {{- if $values.wanConfig }}
            - --ml-wan-config
            {{- end }}
            {{- with $values.clusterId }}
            - {{ printf "--cluster-id=%s" . | quote }}
            {{- end }}
            - --strategy={{ $values.strategy }}
            - --partition-policy={{ $values.partitionPolicy }}
            {{- if $values.rebalance }}
            - --rebalance
            {{- end }}
            - --gratuitous-arp-interval={{ int64 $values.gratuitousARPInterval }}
            {{- if eq (toString $values.bgp.serviceStatuses) "false" }}
            - --service-bgp-statuses=false
            {{- end }}
            {{- if $values.record }}
            - --record=/var/lib/ferrolb/record
            {{- end }}
            {{- if $values.announceInUse }}
            - --announce-in-use
            {{- end }}
            {{- if $values.ignoreExcludeLB }}
            - --ignore-exclude-lb
            {{- end }}
            {{- if .Values.speaker.nodeSummaries }}
            - --node-summaries
            {{- end }}
            {{- if .Values.nodeFailure.failEndpoints }}
            - --fail-endpoints
            {{- end }}
            {{- with .Values.routeDistribution }}
            {{- if and .enabled .compat }}
            - --compat={{ .compat }}
            {{- if .labelledNodesOnly }}
            - --compat-labelled-nodes-only
            {{- end }}
            {{- end }}
            {{- end }}
            {{- if $excludes }}
            - --interface-exclude-file=/etc/metallb/excludel2.yaml
            {{- end }}
            {{- with include "ferrolb.extraArgs" $own }}
            {{- . | trim | nindent 12 }}
            {{- end }}
          env:
            - name: METALLB_NODE_NAME
              valueFrom:
                fieldRef:
                  fieldPath: spec.nodeName
            - name: FERROLB_NAMESPACE
              valueFrom:
                fieldRef:
                  fieldPath: metadata.namespace
            - name: METALLB_POD_NAME
              valueFrom:
                fieldRef:
                  fieldPath: metadata.name
            {{- /* Variables, which an older image ignores. */}}
            - name: FERROLB_KEEP_CONNECTIONS
              value: {{ not (empty $values.keepConnections) | quote }}
            {{- if ne (toString $values.checks) "move" }}
            {{- /* YAML reads off without quotes as false. */}}
            - name: FERROLB_CHECKS
              value: {{ toString $values.checks | replace "false" "off" | replace "<nil>" "move" | quote }}
            {{- end }}
            # The ConfigMap cannot turn on what these leave off.
            - name: FERROLB_ALLOW_ROUTE_DISTRIBUTION
              value: {{ all $routes.enabled (not $routes.compat) | quote }}
            - name: FERROLB_ALLOW_RETURN_PATH
              value: {{ not (empty .Values.returnPath.enabled) | quote }}
            {{- with .Values.nodeFailure.avoidEndpoints }}
            - name: FERROLB_AVOID_ENDPOINTS
              value: {{ . | quote }}
            {{- end }}
            - name: FERROLB_MOVE_AFTER
              value: {{ .Values.nodeFailure.moveAfterSeconds | int | quote }}
            {{- if not (kindIs "invalid" .Values.nodeFailure.resetAfterSeconds) }}
            - name: FERROLB_RESET_AFTER
              value: {{ .Values.nodeFailure.resetAfterSeconds | int | quote }}
            {{- end }}
            {{- if kindIs "bool" $values.ping }}
            - name: FERROLB_PING
              value: {{ $values.ping | quote }}
            {{- end }}
            {{- if or $values.keepConnections .Values.returnPath.enabled }}
            - name: FERROLB_DAEMON_SET
              value: {{ include "ferrolb.fullname" . }}-speaker
            {{- if and $values.tunnel $values.tunnel.enabled }}
            - name: FERROLB_TUNNEL_PORT
              value: {{ $values.tunnel.port | quote }}
            {{- end }}
            {{- end }}
            {{- if include "ferrolb.hasPodNetwork" . }}
            - name: FERROLB_CNI_CONF_DIR
              value: {{ $routes.podNetwork.cniConfDir | quote }}
            - name: FERROLB_CNI_BIN_DIR
              value: {{ $routes.podNetwork.cniBinDir | quote }}
            {{- end }}
            {{- /* With a key file of the user's own, the Secret does not count. */}}
            {{- if and $routes.enabled (not (regexMatch "-gossip-key-file|-ml-secret-key-path" (include "ferrolb.extraArgs" $own))) }}
            # The speaker may start before the Secret exists, and a kubelet fills the volume only about once a minute.
            - name: FERROLB_GOSSIP_SECRET
              value: {{ include "ferrolb.gossipSecret" . | quote }}
            {{- end }}
          ports:
            - name: probes
              containerPort: {{ $values.livenessProbe.port }}
            {{- with .Values.prometheus.metricsPort }}
            - name: metricshttps
              containerPort: {{ . }}
            {{- end }}
            - name: gossip
              containerPort: {{ $values.memberlist.mlBindPort }}
              protocol: UDP
          # Alive: it answers at all. Ready: it knows the cluster and its configuration, and sees the others.
          {{- if $values.livenessProbe.enabled }}
          livenessProbe:
            {{- include "ferrolb.probe" (dict "probe" $values.livenessProbe "path" "/healthz" "port" "probes" "host" "127.0.0.1") | nindent 12 }}
          {{- end }}
          {{- if $values.readinessProbe.enabled }}
          readinessProbe:
            {{- include "ferrolb.probe" (dict "probe" $values.readinessProbe "path" "/readyz" "port" "probes" "host" "127.0.0.1") | nindent 12 }}
          {{- end }}
          {{- if $values.startupProbe.enabled }}
          startupProbe:
            {{- include "ferrolb.probe" (dict "probe" $values.startupProbe "path" "/healthz" "port" "probes" "host" "127.0.0.1") | nindent 12 }}
          {{- end }}
          {{- with $values.resources }}
          resources:
            {{- include "ferrolb.resources" . | nindent 12 }}
          {{- end }}
          securityContext:
            # Capabilities are root's; it has no other than these.
            runAsUser: 0
            runAsGroup: 0
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
              add:
                # ARP, NDP and the router advertisements of unnumbered BGP peers are spoken through raw sockets.
                - NET_RAW
                {{- if $values.bfd.realtime }}
                # The threads of BFD, gossip and ARP are given real-time priority.
                - SYS_NICE
                {{- end }}
                {{- $avoids := has .Values.nodeFailure.avoidEndpoints (list "external" "all") }}
                {{- if or $values.keepConnections $avoids $values.ping .Values.returnPath.enabled $routes.enabled }}
                # Packet rules and routes are written into the kernel.
                - NET_ADMIN
                {{- end }}
                {{- if or $values.bgp.listen .Values.routeDistribution.enabled }}
                # Routers, or other nodes, connect to port 179.
                - NET_BIND_SERVICE
                {{- end }}
          volumeMounts:
            - name: run
              mountPath: /run/ferrolb
            {{- if $values.record }}
            - name: record
              mountPath: /var/lib/ferrolb
            {{- end }}
            {{- if include "ferrolb.hasPodNetwork" . }}
            # At the node's own paths, which messages then name.
            - name: cni-configuration
              mountPath: {{ $routes.podNetwork.cniConfDir | quote }}
            - name: cni-plugins
              mountPath: {{ $routes.podNetwork.cniBinDir | quote }}
              readOnly: true
            {{- end }}
            - name: gossip-keys
              mountPath: {{ $keys }}
              readOnly: true
            {{- if $excludes }}
            - name: exclude-interfaces
              mountPath: /etc/metallb
              readOnly: true
            {{- end }}
            {{- if include "ferrolb.metricsSecret" $own }}
            - name: metrics-certificate
              mountPath: /etc/metrics
              readOnly: true
            {{- end }}
        {{- with $values.extraContainers }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      volumes:
        # The socket that `ferrolb` asks.
        - name: run
          emptyDir:
            medium: Memory
            sizeLimit: 1Mi
        {{- if $values.record }}
        # The speaker limits the size itself. For a limit here, the kubelet would evict it.
        - name: record
          emptyDir: {}
        {{- end }}
        {{- if include "ferrolb.hasPodNetwork" . }}
        - name: cni-configuration
          hostPath:
            path: {{ $routes.podNetwork.cniConfDir | quote }}
            type: DirectoryOrCreate
        - name: cni-plugins
          hostPath:
            path: {{ $routes.podNetwork.cniBinDir | quote }}
            type: DirectoryOrCreate
        {{- end }}
        - name: gossip-keys
          secret:
            secretName: {{ include "ferrolb.gossipSecret" . }}
            # Readable by root only.
            defaultMode: 256
            {{- if $routes.enabled }}
            # The controller creates the Secret, and as a pod it needs the speakers' routes first.
            optional: true
            {{- end }}
        {{- if $excludes }}
        - name: exclude-interfaces
          configMap:
            name: {{ include "ferrolb.fullname" . }}-excludel2
        {{- end }}
        {{- with include "ferrolb.metricsSecret" $own }}
        - name: metrics-certificate
          secret:
            secretName: {{ . }}
            {{- if $routes.enabled }}
            # An issuer such as cert-manager is a pod, too.
            optional: true
            {{- end }}
        {{- end }}
      nodeSelector:
        {{- mergeOverwrite (dict "kubernetes.io/os" "linux") (default dict $values.nodeSelector) | toYaml | nindent 8 }}
      {{- /* `ferrolb migrate metallb` sets this label. Without the rule, the scheduler would evict MetalLB's speakers for their ports. */}}
      {{- $required := "requiredDuringSchedulingIgnoredDuringExecution" }}
      {{- $affinity := merge (default dict $values.affinity | deepCopy) (dict "nodeAffinity" (dict $required (dict "nodeSelectorTerms" (list dict)))) }}
      {{- range $term := index $affinity.nodeAffinity $required "nodeSelectorTerms" }}
      {{- $rule := dict "key" "ferrolb.io/left-to-metallb" "operator" "DoesNotExist" }}
      {{- $_ := set $term "matchExpressions" (append (default list $term.matchExpressions) $rule) }}
      {{- end }}
      affinity:
        {{- toYaml $affinity | nindent 8 }}
      {{- if $routes.enabled }}
      # The pods of a node without a speaker would have no network.
      tolerations:
        - operator: Exists
      {{- else if or $values.tolerateMaster $values.tolerations }}
      tolerations:
        {{- if $values.tolerateMaster }}
        - key: node-role.kubernetes.io/master
          operator: Exists
          effect: NoSchedule
        - key: node-role.kubernetes.io/control-plane
          operator: Exists
          effect: NoSchedule
        {{- end }}
        {{- with $values.tolerations }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      {{- end }}
{{- if $excludes }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "ferrolb.fullname" . }}-excludel2
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "ferrolb.labels" . | nindent 4 }}
    app.kubernetes.io/component: speaker
data:
  excludel2.yaml: |
    announcedInterfacesToExclude:
    {{- if $values.excludeInterfaces.enabled }}
      {{- toYaml $values.excludeInterfaces.patterns | nindent 6 }}
    {{- else }} []
    {{- end }}
{{- end }}
{{- end }}
