{{- if (.Values.admin).enabled }}
{{- $args := list "run" "helm-test" "--wait=4m" "--ttl=1m" "--" "holdfast" "lock" "get" "helm-test" }}
{{- $pod := include "holdfast.toolPod" (dict "root" . "tool" "test" "operator" true "patient" true "args" $args "resources" .Values.admin.resources) | fromYaml }}
apiVersion: v1
kind: Pod
metadata:
  {{- include "holdfast.metadata" (list . "-test" $pod.metadata.labels) | nindent 2 }}
  annotations: {{- set $pod.metadata.annotations "helm.sh/hook" "test" | toYaml | nindent 4 }}
spec: {{- toYaml $pod.spec | nindent 2 }}
{{- end }}
