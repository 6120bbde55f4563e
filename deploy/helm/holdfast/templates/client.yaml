{{- if or (.Values.clientSettings).enabled (.Values.admin).enabled (.Values.tls.certManager).enabled }}
apiVersion: v1
kind: ConfigMap
metadata: {{- include "holdfast.metadata" (list . "-client") | nindent 2 }}
data: {{- include "holdfast.clientSettings" . | nindent 2 }}
{{- end }}
