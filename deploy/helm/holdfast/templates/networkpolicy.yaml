{{- if (.Values.networkPolicy).enabled }}
{{- $namespace := list (dict "podSelector" dict) }}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {{- include "holdfast.metadata" (list . "") | nindent 2 }}
spec:
  podSelector:
    matchLabels: {{- include "holdfast.selector" . | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
    - ports: [{protocol: TCP, port: 7433}, {protocol: TCP, port: 7434}]
      from:
        - podSelector:
            matchLabels: {{- include "holdfast.selector" . | nindent 14 }}
    - ports: [{protocol: TCP, port: 7433}]
      from:
        {{- range list "admin" "test" "backup" "restore" }}
        - podSelector:
            matchLabels: {{- include "holdfast.toolSelector" (list $ .) | nindent 14 }}
        {{- end }}
        {{- default $namespace .Values.networkPolicy.clients | toYaml | nindent 8 }}
    - ports: [{protocol: TCP, port: 7435}]
      from: {{- default $namespace .Values.networkPolicy.monitoring | toYaml | nindent 8 }}
    {{- with .Values.networkPolicy.extraIngress }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
{{- end }}
