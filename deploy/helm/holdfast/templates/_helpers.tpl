{{/*
"helm upgrade --reuse-values" supplies none of a newer chart's defaults. So the templates allow
every value that chart 0.9.0 lacks to be missing, and repeat its default.
*/}}

{{- define "holdfast.name" -}}
{{ default .Release.Name .Values.fullnameOverride }}
{{- end }}

{{/* The metadata of an object. It takes a list of the context, the name's suffix, and optionally more labels. */}}
{{- define "holdfast.metadata" -}}
{{- $root := first . -}}
{{- $labels := include "holdfast.selector" $root | fromYaml -}}
{{- range slice . 2 }}{{ $labels = mergeOverwrite $labels (default dict .) }}{{ end -}}
name: {{ print (include "holdfast.name" $root) (index . 1) | quote }}
namespace: {{ $root.Release.Namespace | quote }}
labels: {{- toYaml $labels | nindent 2 }}
{{- end }}

{{- define "holdfast.selector" -}}
app.kubernetes.io/name: holdfast
app.kubernetes.io/instance: {{ include "holdfast.name" $ | quote }}
{{- end }}

{{/* The DNS domain in which each pod has its name. */}}
{{- define "holdfast.domain" -}}
{{ include "holdfast.name" $ }}-members.{{ .Release.Namespace }}.svc
{{- end }}

{{/* The peer addresses of the pods after the first. It lists more than may exist, so that resizing leaves the pod template unchanged. */}}
{{- define "holdfast.siblings" -}}
{{- range untilStep 1 7 1 }}{{ if gt . 1 }},{{ end }}{{ include "holdfast.name" $ }}-{{ . }}.{{ include "holdfast.domain" $ }}:7434{{ end -}}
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

{{/* The client addresses of all members. */}}
{{- define "holdfast.servers" -}}
{{- range until (int .Values.replicas) }}{{ if . }},{{ end }}{{ include "holdfast.name" $ }}-{{ . }}.{{ include "holdfast.domain" $ }}:7433{{ end -}}
{{- end }}

{{/* Which Secrets the members use: "none", "shared" or "per-pod". */}}
{{- define "holdfast.tlsMode" -}}
{{- if not .Values.tls.enabled }}none
{{- else if or .Values.tls.shared (.Values.tls.certManager).enabled }}shared
{{- else }}per-pod
{{- end }}
{{- end }}

{{/* The variables of a client that has mounted its Secret at /holdfast. */}}
{{- define "holdfast.clientSettings" -}}
HOLDFAST_SERVER: {{ include "holdfast.servers" . | quote }}
{{- if eq (include "holdfast.tlsMode" .) "shared" }}
HOLDFAST_CA: /holdfast/ca.crt
HOLDFAST_CERT: /holdfast/tls.crt
HOLDFAST_KEY: /holdfast/tls.key
{{- else if .Values.tls.enabled }}
HOLDFAST_CA: /holdfast/ca.pem
HOLDFAST_CERT: /holdfast/cert.pem
HOLDFAST_KEY: /holdfast/key.pem
{{- end }}
{{- end }}

{{/*
The defaults are not in values.yaml, because only null could remove one there, and a null
gets lost with --reuse-values and in some parent charts.
*/}}
{{- define "holdfast.podSecurityContext" -}}
{{- $context := dict "runAsNonRoot" true "fsGroupChangePolicy" "OnRootMismatch" "seccompProfile" (dict "type" "RuntimeDefault") -}}
{{- if or (not (hasKey .Values "podSecurityContext")) (.Values.podSecurityContext).runAsUser -}}
  {{- $context = merge $context (dict "runAsUser" 65532 "runAsGroup" 65532 "fsGroup" 65532) -}}
{{- end -}}
{{- range $key, $value := .Values.podSecurityContext -}}
  {{- $context = set $context $key $value -}}
  {{- if kindIs "invalid" $value }}{{ $context = unset $context $key }}{{ end -}}
{{- end -}}
{{- toYaml $context -}}
{{- end }}

{{/* What the specs of all pods have in common. */}}
{{- define "holdfast.pod" -}}
automountServiceAccountToken: false
# Service links would add HOLDFAST_* variables, which the server reads as settings.
enableServiceLinks: false
securityContext: {{- include "holdfast.podSecurityContext" . | nindent 2 }}
imagePullSecrets: {{- toYaml .Values.imagePullSecrets | nindent 2 }}
nodeSelector: {{- toYaml .Values.nodeSelector | nindent 2 }}
tolerations: {{- toYaml .Values.tolerations | nindent 2 }}
{{- with .Values.priorityClassName }}
priorityClassName: {{ quote . }}
{{- end }}
{{- end }}

{{/* The spec of a volume claim, from a size and a className. */}}
{{- define "holdfast.claim" -}}
accessModes: [ReadWriteOnce]
{{- with .className }}
storageClassName: {{ quote . }}
{{- end }}
resources:
  requests:
    storage: {{ .size }}
{{- end }}
