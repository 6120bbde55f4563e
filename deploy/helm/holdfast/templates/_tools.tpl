{{/* The tools are the pods that are no members: admin, test, backup and restore. */}}

{{/* It takes a list of the context and the tool. With the members' labels, the Services and the budget would count the pod. */}}
{{- define "holdfast.toolSelector" -}}
app.kubernetes.io/name: holdfast-{{ last . }}
app.kubernetes.io/instance: {{ include "holdfast.name" (first .) | quote }}
{{- end }}

{{/*
The pod template of a tool. It takes a dict:
  root, tool, args, resources, restartPolicy
  operator  whether it connects to the members, as an operator
  patient   whether it runs unattended, and so waits for the members
  claims    volumes, each with a name, a claim and readOnly, to mount at /NAME
  stdin     whether it reads from "kubectl attach"
*/}}
{{- define "holdfast.toolPod" -}}
{{- $values := .root.Values -}}
{{- $certificate := and .operator $values.tls.enabled -}}
metadata:
  labels: {{- include "holdfast.toolSelector" (list .root .tool) | nindent 4 }}
    {{- with $values.podLabels }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
  annotations: {{- omit (default dict $values.podAnnotations) "prometheus.io/scrape" "prometheus.io/port" | toYaml | nindent 4 }}
spec:
  {{- include "holdfast.pod" .root | nindent 2 }}
  restartPolicy: {{ default "Never" .restartPolicy }}
  {{- with ($values.affinity).nodeAffinity }}
  affinity:
    nodeAffinity: {{- toYaml . | nindent 6 }}
  {{- end }}
  containers:
    - name: holdfast
      {{- include "holdfast.container" .root | nindent 6 }}
        {{- if .operator }}
        {{- range $name, $value := include "holdfast.clientSettings" .root | fromYaml }}
        - {name: {{ $name }}, value: {{ quote $value }}}
        {{- end }}
        {{- end }}
        {{- if .patient }}
        {{- /* A NetworkPolicy can take many seconds to admit a new pod. */}}
        - {name: HOLDFAST_CONNECT_TIMEOUT, value: 1m}
        {{- end }}
      args: {{- toYaml .args | nindent 8 }}
      {{- if .stdin }}
      stdin: true
      stdinOnce: true
      {{- end }}
      resources: {{- default (dict "requests" (dict "cpu" "10m" "memory" "64Mi")) .resources | toYaml | nindent 8 }}
  {{- if or $certificate .claims }}
      volumeMounts:
        {{- if $certificate }}
        - {name: operator, mountPath: /holdfast, readOnly: true}
        {{- end }}
        {{- range .claims }}
        - {name: {{ .name }}, mountPath: /{{ .name }}{{ if .readOnly }}, readOnly: true{{ end }}}
        {{- end }}
  volumes:
    {{- if $certificate }}
    - name: operator
      secret:
        secretName: {{ include "holdfast.name" .root }}-operator-tls
        defaultMode: 288 # 0440
    {{- end }}
    {{- range .claims }}
    - name: {{ .name }}
      persistentVolumeClaim: {claimName: {{ quote .claim }}}
    {{- end }}
  {{- end }}
{{- end }}

{{- define "holdfast.backupClaim" -}}
{{ default (printf "%s-backups" (include "holdfast.name" .)) (.Values.backup).existingClaim }}
{{- end }}

{{/* The name of a CronJob has at most 52 characters. */}}
{{- define "holdfast.backupName" -}}
{{- $name := include "holdfast.name" . -}}
{{- if gt (len $name) 45 }}{{ $name = print (trunc 40 $name) (sha256sum $name | trunc 5) }}{{ end -}}
{{ $name }}-backup
{{- end }}
