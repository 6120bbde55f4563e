{{- $name := include "holdfast.name" . }}
{{- $job := default $name (.Values.prometheusRule).job }}
{{- if (.Values.podMonitor).enabled }}
---
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata: {{- include "holdfast.metadata" (list . "" .Values.podMonitor.labels) | nindent 2 }}
spec:
  selector:
    matchLabels: {{- include "holdfast.selector" . | nindent 6 }}
  podMetricsEndpoints:
    - port: metrics
      interval: {{ default "15s" .Values.podMonitor.interval }}
      relabelings:
        - {action: replace, targetLabel: job, replacement: {{ quote $job }}}
        # A pod keeps its name when it restarts, but not its address.
        - {action: replace, targetLabel: instance, sourceLabels: [__meta_kubernetes_pod_name]}
{{- end }}

{{- if (.Values.prometheusRule).enabled }}
{{- /* Limits every selector to this release, or two releases would record and report each other's series. */}}
{{- $scope := printf "job=%q,namespace=%q" $job .Release.Namespace }}
{{- $rules := .Files.Get "files/alerts.yaml" | fromYaml }}
{{- range $rules.groups }}
  {{- range .rules }}
    {{- $expr := replace `{job="holdfast"}` "" .expr }}
    {{- $expr = regexReplaceAll `\b(holdfast[_:][\w:]+|up)\b` $expr (printf "${1}{%s}" $scope) }}
    {{- $expr = replace "}{" "," $expr }}
    {{- $expr = replace "{__name__" (printf "{%s,__name__" $scope) $expr }}
    {{- $_ := set . "expr" $expr }}
  {{- end }}
{{- end }}
{{- if and (.Values.backup).enabled (not .Values.stopped) }}
  {{- $_ := set $rules "groups" (append $rules.groups (include "holdfast.backupRules" (list . $job) | fromYaml)) }}
{{- end }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata: {{- include "holdfast.metadata" (list . "" .Values.prometheusRule.labels) | nindent 2 }}
spec: {{- toYaml $rules | nindent 2 }}
{{- end }}

{{- if (.Values.dashboard).enabled }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "holdfast.metadata" (list . "-dashboard" (dict "grafana_dashboard" "1") .Values.dashboard.labels) | nindent 2 }}
  {{- with .Values.dashboard.annotations }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
data: {{- dict "holdfast.json" (.Files.Get "files/dashboard.json") | toYaml | nindent 2 }}
{{- end }}
