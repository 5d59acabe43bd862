apiVersion: v2
name: ferrolb
description: External addresses for Services of type LoadBalancer on bare metal; takes the place of MetalLB
type: application
version: 0.6.0
appVersion: "0.6.0"
kubeVersion: ">=1.25.0-0"
keywords: [load-balancer, bare-metal, arp, ndp, bgp, metallb]
