# Only the keys that the tests set. MetalLB's chart has the same ones. The images are those of `lab cluster up --metallb`.
controller:
  image: {repository: metallb-controller, tag: test, pullPolicy: Never}
  command: /usr/local/bin/controller
speaker:
  image: {repository: metallb-speaker, tag: test, pullPolicy: Never}
  command: /usr/local/bin/speaker
  securityContext: {}
frrk8s:
  enabled: true
