{{- if not .Values.existingSecret }}
{{- $old := (lookup "v1" "Secret" .Release.Namespace .Release.Name).data | default dict }}
apiVersion: v1
kind: Secret
metadata:
  name: {{ .Release.Name }}
  labels: {{- include "everpost.labels" . | nindent 4 }}
  annotations:
    # The volumes outlive the release, so their secret does too.
    helm.sh/resource-policy: keep
data:
  cluster: {{ get $old "cluster" | default (randAlphaNum 48 | b64enc) | quote }}
  admin-password: {{ get $old "admin-password" | default (randAlphaNum 24 | b64enc) | quote }}
{{- end }}
