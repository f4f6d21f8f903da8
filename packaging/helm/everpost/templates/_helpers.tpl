{{- define "everpost.selector" -}}
app.kubernetes.io/name: everpost
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{- define "everpost.labels" -}}
{{ include "everpost.selector" . }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
{{- end }}

{{/* The DNS name of a pod is its own name in this domain. */}}
{{- define "everpost.nodes" -}}
{{ .Release.Name }}-nodes.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end }}

{{- define "everpost.peers" -}}
{{- range $index := until (int .Values.replicas) }}
{{- if $index }},{{ end }}{{ $.Release.Name }}-{{ $index }}.{{ include "everpost.nodes" $ }}
{{- end }}
{{- end }}

{{- define "everpost.secret" -}}
{{ .Values.existingSecret | default .Release.Name }}
{{- end }}

{{- define "everpost.publicPorts" -}}
smtp: 25
http: 80
https: 443
submissions: 465
submission: 587
imaps: 993
pop3s: 995
managesieve: 4190
{{- end }}
