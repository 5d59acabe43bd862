# A stand-in for MetalLB's chart, for the tests of the migration. It runs MetalLB's real programs. Names, labels, ports and webhooks are
# those that chart 0.16.1 (charts/metallb in MetalLB's repository) gives a release called `metallb`.
# FERROLB_METALLB_CHART makes the tests install another chart in place of this one.
apiVersion: v2
name: metallb
description: The objects of a MetalLB release that a migration to ferrolb depends on
version: 0.16.1
appVersion: v0.16.1
