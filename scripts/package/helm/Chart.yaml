apiVersion: v2
name: ringcask
description: A persistent, replicated key-value store that speaks Redis's protocol
type: application
version: 0.1.17
appVersion: 0.1.17
kubeVersion: ">=1.25.0-0"
