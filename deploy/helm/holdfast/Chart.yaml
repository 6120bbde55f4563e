apiVersion: v2
name: holdfast
description: A distributed lock and lease service with fencing tokens
type: application
version: 0.16.0
appVersion: v0.16.0
kubeVersion: ">=1.22.0-0"
