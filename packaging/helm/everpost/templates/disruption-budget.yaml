apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ .Release.Name }}
  labels: {{- include "everpost.labels" . | nindent 4 }}
spec:
  # A group has three voters however many nodes there are.
  maxUnavailable: 1
  selector:
    matchLabels: {{- include "everpost.selector" . | nindent 6 }}
