{{/* Refuses to delete a pod that may still be a member. A removed member exits. */}}
{{- define "holdfast.checkShrink" -}}
{{- $name := include "holdfast.name" . -}}
{{- with lookup "apps/v1" "StatefulSet" .Release.Namespace $name }}
  {{- if gt (sub .spec.replicas $.Values.replicas) 1 }}
    {{- fail (printf "the cluster has %v pods: lower replicas by one at a time, each after 'holdfast cluster remove'" .spec.replicas) }}
  {{- end }}
  {{- if gt (int .spec.replicas) (int $.Values.replicas) }}
    {{- $last := printf "%s-%d" $name (int $.Values.replicas) }}
    {{- range dig "status" "conditions" list (lookup "v1" "Pod" $.Release.Namespace $last) }}
      {{- if and (eq .type "Ready") (eq .status "True") }}
        {{- fail (printf "%s is still a member: run 'holdfast cluster remove %s' before you lower replicas" $last $last) }}
      {{- end }}
    {{- end }}
  {{- end }}
{{- end }}
{{- end }}

{{/* Refuses to start old members beside a restored one. A majority of them would be a second service. */}}
{{- define "holdfast.checkRestart" -}}
{{- $name := include "holdfast.name" . -}}
{{- $running := dig "spec" "replicas" 1 (lookup "apps/v1" "StatefulSet" .Release.Namespace $name) -}}
{{- if not (or $running .Values.stopped) }}
  {{- $first := lookup "v1" "PersistentVolumeClaim" .Release.Namespace (printf "data-%s-0" $name) }}
  {{- if dig "metadata" "annotations" "holdfast/restored" "" $first }}
    {{- range untilStep 1 (int .Values.replicas) 1 }}
      {{- with (lookup "v1" "PersistentVolumeClaim" $.Release.Namespace (printf "data-%s-%d" $name .)).metadata }}
        {{- if lt .creationTimestamp $first.metadata.creationTimestamp }}
          {{- fail (printf "the claim %s is from before the restore: delete it before you start the members" .name) }}
        {{- end }}
      {{- end }}
    {{- end }}
  {{- end }}
{{- end }}
{{- end }}

{{/* Refuses values that contradict each other. */}}
{{- define "holdfast.checkValues" -}}
{{- if not (regexMatch "^[a-z]([a-z0-9-]{0,50}[a-z0-9])?$" (include "holdfast.name" .)) }}
  {{- fail "the release name, or fullnameOverride, must start with a letter and have at most 52 lower-case letters, digits and inner hyphens" }}
{{- end }}
{{- range list "app.kubernetes.io/name" "app.kubernetes.io/instance" }}
  {{- if hasKey (default dict $.Values.podLabels) . }}
    {{- fail (printf "podLabels cannot set %s, by which the chart selects its pods" .) }}
  {{- end }}
{{- end }}
{{- if and (not .Values.tls.enabled) (or .Values.tls.shared (.Values.tls.certManager).enabled) }}
  {{- fail "tls.shared and tls.certManager.enabled require tls.enabled" }}
{{- end }}
{{- if and (not .Values.tls.enabled) (.Values.backup).enabled }}
  {{- fail "backup.enabled requires tls.enabled: without TLS, no other pod can be an operator" }}
{{- end }}
{{- if and (.Values.tls.certManager).clients (not (.Values.tls.certManager).enabled) }}
  {{- fail "tls.certManager.clients requires tls.certManager.enabled" }}
{{- end }}
{{- end }}
