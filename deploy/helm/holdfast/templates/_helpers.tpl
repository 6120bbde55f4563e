{{- define "holdfast.selector" -}}
app.kubernetes.io/name: holdfast
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{/* The DNS domain in which each pod has its name. */}}
{{- define "holdfast.domain" -}}
{{ .Release.Name }}-members.{{ .Release.Namespace }}.svc
{{- end }}

{{/* The peer addresses of the pods after the first. It lists more than may exist, so that resizing leaves the pod template unchanged. */}}
{{- define "holdfast.siblings" -}}
{{- range untilStep 1 7 1 }}{{ if gt . 1 }},{{ end }}{{ $.Release.Name }}-{{ . }}.{{ include "holdfast.domain" $ }}:7434{{ end -}}
{{- end }}

{{/* The image's tag. YAML reads 1.10 as 1.1 and 2.0 as 2, so only a long whole number can be trusted. */}}
{{- define "holdfast.tag" -}}
{{- $tag := default .Chart.AppVersion .Values.image.tag -}}
{{- if not (kindIs "float64" $tag) -}}
  {{- $tag -}}
{{- else if and (eq $tag (floor $tag)) (ge $tag 100.0) (lt $tag 1e15) -}}
  {{- int64 $tag -}}
{{- else -}}
  {{- fail (printf "image.tag was read as the number %v: put it in quotes" $tag) -}}
{{- end -}}
{{- end }}

{{/* What all containers of a pod have in common. */}}
{{- define "holdfast.container" -}}
{{- $tag := include "holdfast.tag" . -}}
image: "{{ .Values.image.repository }}:{{ $tag }}"
imagePullPolicy: {{ default (ternary "Always" "IfNotPresent" (eq $tag "latest")) .Values.image.pullPolicy }}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}
env:
  - name: POD_NAME
    valueFrom:
      fieldRef: {fieldPath: metadata.name}
{{- end }}

{{/* A container that copies the pod's own keys to where the server reads them. */}}
{{- define "holdfast.keyCopier" -}}
{{ include "holdfast.container" . }}
resources:
  requests: {cpu: 10m, memory: 32Mi}
  limits: {memory: 128Mi}
volumeMounts:
  - {name: secrets, mountPath: /secrets, readOnly: true}
  - {name: tls, mountPath: /tls}
{{- end }}

{{/* Refuses to delete a pod that may still be a member. A removed member exits. */}}
{{- define "holdfast.checkShrink" -}}
{{- with lookup "apps/v1" "StatefulSet" .Release.Namespace .Release.Name }}
  {{- if gt (sub .spec.replicas $.Values.replicas) 1 }}
    {{- fail (printf "the cluster has %v pods: lower replicas by one at a time, each after 'holdfast cluster remove'" .spec.replicas) }}
  {{- end }}
  {{- if gt (int .spec.replicas) (int $.Values.replicas) }}
    {{- $last := printf "%s-%d" $.Release.Name (int $.Values.replicas) }}
    {{- range dig "status" "conditions" list (lookup "v1" "Pod" $.Release.Namespace $last) }}
      {{- if and (eq .type "Ready") (eq .status "True") }}
        {{- fail (printf "%s is still a member: run 'holdfast cluster remove %s' before you lower replicas" $last $last) }}
      {{- end }}
    {{- end }}
  {{- end }}
{{- end }}
{{- end }}
