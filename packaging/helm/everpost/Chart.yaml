apiVersion: v2
name: everpost
description: A replicated mail server
type: application
version: 0.1.0
kubeVersion: ">=1.25.0-0"
