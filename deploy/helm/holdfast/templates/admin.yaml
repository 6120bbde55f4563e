{{- if (.Values.admin).enabled }}
{{- $pod := dict "root" . "tool" "admin" "operator" true "args" (list "idle") "restartPolicy" "Always" "resources" .Values.admin.resources }}
apiVersion: apps/v1
kind: Deployment
metadata: {{- include "holdfast.metadata" (list . "-admin") | nindent 2 }}
spec:
  # "kubectl exec" must not pick a pod that is about to stop.
  strategy: {type: Recreate}
  selector:
    matchLabels: {{- include "holdfast.toolSelector" (list . "admin") | nindent 6 }}
  template: {{- include "holdfast.toolPod" $pod | nindent 4 }}
{{- end }}
