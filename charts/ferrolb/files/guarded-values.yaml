# The values that an upgrade must not forget (templates/first/forgotten-values.yaml). They are null or absent in values.yaml.
#   default:   what null stands for, and so what removes the value on purpose.
#   staysNull: null does not become the default. Speakers then leave the nodes as they are.
#   use:       the value may go if nothing depends on it. `services` asks the Services, `names` the peers and advertisements.
#   resource:  the kind that can take the place of an entry.
# A value is not guarded while a feature above it is not `enabled`. The password of each peer is guarded too.

# Addresses and routes
ipAddressPools: {default: [], use: services, resource: metallb.io/v1beta1/IPAddressPool}
l2Advertisements: {default: [], use: services, resource: metallb.io/v1beta1/L2Advertisement}
bgpAdvertisements: {default: [], use: services, resource: metallb.io/v1beta1/BGPAdvertisement}
bgpPeers: {default: [], use: services, resource: metallb.io/v1beta2/BGPPeer}
bfdProfiles: {default: [], use: names, resource: metallb.io/v1beta1/BFDProfile}
communities: {default: [], use: names, resource: metallb.io/v1beta1/Community}
bgpPeerOptions: {default: [], use: names, resource: ferrolb.io/v1alpha1/BGPPeerOptions}
bgpAdvertisementOptions: {default: [], use: names, resource: ferrolb.io/v1alpha1/BGPAdvertisementOptions}
configInline.address-pools: {default: [], use: services}
configInline.peers: {default: [], use: services}
configInline.bfd-profiles: {default: [], use: names}
configInline.bgp-communities: {default: {}, use: names}
loadBalancerClass: {default: "", use: services}

# Who announces
speaker.ignoreExcludeLB: {default: false}
speaker.partitionPolicy: {default: available}
speaker.excludeInterfaces.patterns: {default: []}
speaker.tolerateMaster: {default: true}
speaker.tolerations: {default: []}
speaker.nodeSelector: {default: {}}
speaker.affinity: {default: {}}
controller.tolerations: {default: []}
controller.nodeSelector: {default: {}}
controller.affinity: {default: {}}

# Protection
speaker.gossip.existingSecret: {default: ""}
speaker.secretName: {default: ""}
routeDistribution.passwordSecret: {default: ""}
routeDistribution.reflectorNodeSelector: {default: {}}
networkpolicies.enabled: {default: false}
networkpolicies.defaultDeny: {default: false}

# Pods and replies
routeDistribution.enabled: {default: false, staysNull: true}
routeDistribution.compat: {default: "", staysNull: true}
routeDistribution.labelledNodesOnly: {default: false}
routeDistribution.podNetwork.enabled: {default: false, staysNull: true}
routeDistribution.podNetwork.mtu: {default: 0}
routeDistribution.podNetwork.masquerade: {default: true}
routeDistribution.podNetwork.masqueradeExceptions: {default: []}
routeDistribution.podNetwork.cniConfDir: {default: /etc/cni/net.d}
routeDistribution.podNetwork.cniBinDir: {default: /opt/cni/bin}
returnPath.enabled: {default: false, staysNull: true}
returnPath.gateways: {default: [], staysNull: true}
returnPath.mask: {default: "0xf0"}
