apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ .Release.Name }}
  labels: {{- include "everpost.labels" . | nindent 4 }}
spec:
  serviceName: {{ .Release.Name }}-nodes
  replicas: {{ .Values.replicas }}
  # The first node founds the cluster only when all others answer.
  podManagementPolicy: Parallel
  # A faulty version gets time to fail before the next node stops.
  minReadySeconds: 30
  selector:
    matchLabels: {{- include "everpost.selector" . | nindent 6 }}
  template:
    metadata:
      labels: {{- include "everpost.labels" . | nindent 8 }}
    spec:
      automountServiceAccountToken: false
      # Their variables would start with EVERPOST_, as those of the configuration do.
      enableServiceLinks: false
      terminationGracePeriodSeconds: 150
      imagePullSecrets: {{- toYaml .Values.imagePullSecrets | nindent 8 }}
      nodeSelector: {{- toYaml .Values.nodeSelector | nindent 8 }}
      tolerations: {{- toYaml .Values.tolerations | nindent 8 }}
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        runAsGroup: 10001
        fsGroup: 10001
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
        sysctls:
          - {name: net.ipv4.ip_unprivileged_port_start, value: "0"}
      affinity:
        podAntiAffinity:
          {{- $pods := dict "matchLabels" (include "everpost.selector" . | fromYaml) }}
          {{- $term := dict "topologyKey" .Values.antiAffinity.topologyKey "labelSelector" $pods }}
          {{- if .Values.antiAffinity.required }}
          requiredDuringSchedulingIgnoredDuringExecution:
            - {{ toJson $term }}
          {{- else }}
          preferredDuringSchedulingIgnoredDuringExecution:
            - {weight: 100, podAffinityTerm: {{ toJson $term }}}
          {{- end }}
      containers:
        - name: everpost
          image: {{ .Values.image | quote }}
          imagePullPolicy: {{ .Values.imagePullPolicy }}
          env:
            - name: POD
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - name: EVERPOST_HOSTNAME
              value: $(POD).{{ .Values.domain }}
            - name: EVERPOST_LISTEN__CLUSTER_ADVERTISED
              value: $(POD).{{ include "everpost.nodes" . }}:7433
            # The console's link is for `kubectl port-forward`.
            - name: EVERPOST_LISTEN__ADMIN_NAMES
              value: localhost
            - name: EVERPOST_BOOTSTRAP__PEERS
              value: {{ include "everpost.peers" . }}
            - name: EVERPOST_BOOTSTRAP__SECRET_FILE
              value: /etc/everpost-secret/cluster
            - name: EVERPOST_BOOTSTRAP__DOMAIN
              value: {{ .Values.domain | quote }}
            - name: EVERPOST_BOOTSTRAP__ADMIN
              value: {{ .Values.admin | quote }}
            - name: EVERPOST_BOOTSTRAP__ADMIN_PASSWORD_FILE
              value: /etc/everpost-secret/admin-password
            {{- with .Values.extraEnv }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
          ports:
            {{- range $name, $port := include "everpost.publicPorts" . | fromYaml }}
            - {name: {{ $name }}, containerPort: {{ $port }}}
            {{- end }}
            - {name: cluster, containerPort: 7433, protocol: UDP}
            - {name: admin, containerPort: 7434}
            - {name: bootstrap, containerPort: 7435}
            - {name: metrics, containerPort: 9080}
          # An update goes on to the next pod only when this one votes and has its mail. A node that waits for its
          # peers, rebuilds its index or copies the mail gets a week.
          startupProbe:
            # In an older image, which lacks this path, the script asks for /readyz.
            exec: {command: [bash, /usr/lib/everpost/ready, /startupz]}
            periodSeconds: 5
            timeoutSeconds: 10
            failureThreshold: 120960
          livenessProbe:
            httpGet: {path: /livez, port: metrics}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 12
          readinessProbe:
            httpGet: {path: /readyz, port: metrics}
            periodSeconds: 5
            timeoutSeconds: 5
          resources: {{- toYaml .Values.resources | nindent 12 }}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /var/lib/everpost}
            - {name: secret, mountPath: /etc/everpost-secret, readOnly: true}
            {{- with .Values.extraVolumeMounts }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
      volumes:
        - name: secret
          secret:
            secretName: {{ include "everpost.secret" . }}
            defaultMode: 0440
        {{- with .Values.extraVolumes }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.storage.className }}
        storageClassName: {{ . | quote }}
        {{- end }}
        resources:
          requests:
            storage: {{ .Values.storage.size | quote }}
