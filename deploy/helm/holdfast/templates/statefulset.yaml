{{- $name := include "holdfast.name" . -}}
{{- $tls := include "holdfast.tlsMode" . }}
{{- include "holdfast.checkValues" . }}
{{- include "holdfast.checkRestart" . }}
{{- include "holdfast.checkShrink" . }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name | quote }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "holdfast.selector" . | nindent 4 }}
spec:
  serviceName: {{ $name }}-members
  replicas: {{ if .Values.stopped }}0{{ else }}{{ .Values.replicas }}{{ end }}
  # No member is ready without the others, so they cannot start in order.
  podManagementPolicy: Parallel
  {{- if eq (default "" .Values.updateStrategy) "RollingUpdate" }}
  # Gives clients time to reconnect to one member before the next one stops.
  minReadySeconds: 20
  updateStrategy:
    type: RollingUpdate
    # Without a partition, "kubectl rollout status" does not wait for a return to an earlier revision.
    rollingUpdate: {partition: 0}
  {{- else }}
  # A rolling update of parallel pods ignores the disruption budget, and deletes a pod
  # while another is down. deploy/helm/restart evicts them instead.
  updateStrategy:
    type: OnDelete
    {{- if dig "spec" "updateStrategy" "rollingUpdate" false (lookup "apps/v1" "StatefulSet" .Release.Namespace $name) }}
    rollingUpdate: null # removes the default that a release of chart 0.1.0 has
    {{- end }}
  {{- end }}
  selector:
    matchLabels: {{- include "holdfast.selector" . | nindent 6 }}
  template:
    metadata:
      labels: {{- include "holdfast.selector" . | nindent 8 }}
        {{- with .Values.podLabels }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      annotations: {{- toYaml .Values.podAnnotations | nindent 8 }}
    spec:
      {{- include "holdfast.pod" . | nindent 6 }}
      terminationGracePeriodSeconds: 30
      {{- with .Values.topologySpreadConstraints }}
      topologySpreadConstraints:
        {{- range . }}
        - {{- toYaml . | nindent 10 }}
          {{- if not (hasKey . "labelSelector") }}
          labelSelector:
            matchLabels: {{- include "holdfast.selector" $ | nindent 14 }}
          {{- end }}
        {{- end }}
      {{- end }}
      affinity:
        {{- if .Values.affinity }}
        {{- toYaml .Values.affinity | nindent 8 }}
        {{- else }}
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels: {{- include "holdfast.selector" . | nindent 20 }}
        {{- end }}
      {{- if eq $tls "per-pod" }}
      initContainers:
        - name: await-keys
          args: [copy-keys, /secrets/$(POD_NAME), /tls]
          {{- include "holdfast.keyCopier" . | nindent 10 }}
      {{- end }}
      containers:
        - name: holdfast
          {{- include "holdfast.container" . | nindent 10 }}
            {{- with .Values.handoverTime }}
            - name: HOLDFAST_HANDOVER_TIME
              value: {{ quote . }}
            {{- end }}
            {{- if eq (int (default .Values.replicas .Values.initialReplicas)) 1 }}
            # On an empty volume, the first pod asks the others before it starts a service alone.
            # An older image would refuse a flag, but ignores a variable.
            - name: HOLDFAST_SIBLINGS
              value: {{ include "holdfast.siblings" . | quote }}
            {{- end }}
            {{- with .Values.extraEnv }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
          envFrom: {{- toYaml .Values.extraEnvFrom | nindent 12 }}
          args:
            - serve
            - --name=$(POD_NAME)
            - --data=/data/holdfast
            - --log-format=json
            - --listen=0.0.0.0:7433
            - --peer-listen=0.0.0.0:7434
            - --metrics-listen=0.0.0.0:7435
            - --advertise=$(POD_NAME).{{ include "holdfast.domain" . }}:7433
            - --peer-advertise=$(POD_NAME).{{ include "holdfast.domain" . }}:7434
            - --config=/config/$(POD_NAME).yaml
            {{- if .Values.tls.enabled }}
            - --cert=/tls/server.pem
            - --key=/tls/server.key
            - --ca=/tls/ca.pem
            - --peer-cert=/tls/peer.pem
            - --peer-key=/tls/peer.key
            - --peer-ca=/tls/peer-ca.pem
            - {{ printf "--operator-cert-name=%s" .Values.tls.operatorCertName | quote }}
            {{- else }}
            - --insecure
            {{- end }}
            {{- range .Values.extraArgs }}
            - {{ quote . }}
            {{- end }}
          ports:
            - {name: client, containerPort: 7433}
            - {name: peer, containerPort: 7434}
            - {name: metrics, containerPort: 7435}
          # /healthz also succeeds while the member reads its log or waits for peers.
          livenessProbe:
            httpGet: {path: /healthz, port: metrics}
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet: {path: /readyz, port: metrics}
            periodSeconds: 5
            timeoutSeconds: 3
          resources: {{- toYaml .Values.resources | nindent 12 }}
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: config, mountPath: /config, readOnly: true}
            {{- if .Values.tls.enabled }}
            - {name: tls, mountPath: /tls, readOnly: true}
            {{- end }}
            {{- with .Values.extraVolumeMounts }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
        {{- if eq $tls "per-pod" }}
        # The pods of a StatefulSet cannot have different Secrets, and a subPath mount would
        # not receive renewed files. This container gives the server its own keys only.
        - name: renew-keys
          args: [copy-keys, /secrets/$(POD_NAME), /tls, --follow]
          {{- include "holdfast.keyCopier" . | nindent 10 }}
        {{- end }}
      volumes:
        - name: config
          configMap:
            name: {{ $name }}-members
        {{- with .Values.extraVolumes }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      {{- if eq $tls "shared" }}
        - name: tls
          projected:
            defaultMode: 288 # 0440
            sources:
              {{- range $use, $ca := dict "server" "ca" "peer" "peer-ca" }}
              - secret:
                  name: {{ $name }}-{{ $use }}-tls
                  items:
                    - {key: tls.crt, path: {{ $use }}.pem}
                    - {key: tls.key, path: {{ $use }}.key}
                    - {key: ca.crt, path: {{ $ca }}.pem}
              {{- end }}
      {{- else if eq $tls "per-pod" }}
        - name: tls
          emptyDir: {medium: Memory}
        # Lists more Secrets than exist, so that resizing leaves the pod template unchanged.
        - name: secrets
          projected:
            defaultMode: 288 # 0440
            sources:
              {{- range until (int (max .Values.replicas 9)) }}
              {{- $pod := printf "%s-%d" $name . }}
              - secret:
                  name: {{ $pod }}-tls
                  optional: true
                  items:
                    {{- range list "server.pem" "server.key" "ca.pem" "peer.pem" "peer.key" "peer-ca.pem" }}
                    - key: {{ . }}
                      path: {{ $pod }}/{{ . }}
                    {{- end }}
              {{- end }}
      {{- end }}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec: {{- include "holdfast.claim" .Values.storage | nindent 8 }}
