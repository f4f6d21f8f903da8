apiVersion: v1
kind: Service
metadata:
  name: {{ .Release.Name }}-nodes
  labels: {{- include "everpost.labels" . | nindent 4 }}
spec:
  clusterIP: None
  # A node becomes ready only after it has found the others.
  publishNotReadyAddresses: true
  selector: {{- include "everpost.selector" . | nindent 4 }}
  ports:
    - {name: cluster, port: 7433, protocol: UDP}
    - {name: admin, port: 7434}
    - {name: bootstrap, port: 7435}
    - {name: metrics, port: 9080}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ .Release.Name }}
  labels: {{- include "everpost.labels" . | nindent 4 }}
  annotations: {{- toYaml .Values.service.annotations | nindent 4 }}
spec:
  type: {{ .Values.service.type }}
  {{- if ne .Values.service.type "ClusterIP" }}
  # This keeps the addresses of senders, which SPF, DNS lists and bans need.
  externalTrafficPolicy: Local
  {{- end }}
  selector: {{- include "everpost.selector" . | nindent 4 }}
  ports:
    {{- range $name, $port := include "everpost.publicPorts" . | fromYaml }}
    - {name: {{ $name }}, port: {{ $port }}, targetPort: {{ $name }}}
    {{- end }}
