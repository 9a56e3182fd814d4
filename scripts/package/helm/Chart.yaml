apiVersion: v2
name: ringcask
description: A persistent, replicated key-value store that speaks Redis's protocol
type: application
version: 0.1.16
appVersion: 0.1.16
kubeVersion: ">=1.25.0-0"
