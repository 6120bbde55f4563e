{{- $initial := int (default .Values.replicas .Values.initialReplicas) }}
{{- if not (has $initial (list 1 3 5 7)) }}
{{- fail "a cluster starts with 1, 3, 5 or 7 replicas; to resize one, set initialReplicas to its original size" }}
{{- end }}
{{- $domain := include "holdfast.domain" . }}
{{- $name := include "holdfast.name" . -}}
# Says for each pod whether it bootstraps the cluster or joins it later.
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}-members
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "holdfast.selector" . | nindent 4 }}
data:
  {{- range $i := until (int .Values.replicas) }}
  {{- $pod := printf "%s-%d" $name $i }}
  {{ $pod }}.yaml: |
    {{- if or (ge $i $initial) (has $pod $.Values.replaced) }}
    join:
      {{- range without (until (int $.Values.replicas)) $i }}
      - {{ $name }}-{{ . }}.{{ $domain }}:7434
      {{- end }}
    {{- else }}
    initial-cluster:
      {{- range until $initial }}
      - {{ $name }}-{{ . }}={{ $name }}-{{ . }}.{{ $domain }}:7434
      {{- end }}
    {{- end }}
  {{- end }}
