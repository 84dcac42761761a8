apiVersion: v2
name: swift-etcd
description: An etcd cluster of three or five members, with mutual TLS, a continuous backup and the autopilot
type: application
version: 0.2.0
kubeVersion: ">=1.27.0-0"
