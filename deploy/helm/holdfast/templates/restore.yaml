{{- /*
A repeated restore can repeat tokens, so no value is enough to render this Job. It also takes
an API version that no cluster has, and that "helm install" and "helm upgrade" cannot be given.
*/}}
{{- if .Capabilities.APIVersions.Has "holdfast/restore" }}
{{- $file := required "restore.file is missing: it names a file in the backups' volume" (.Values.restore).file }}
{{- $data := printf "data-%s-0" (include "holdfast.name" .) }}
{{- $claims := list (dict "name" "data" "claim" $data) }}
{{- if ne $file "-" }}
  {{- $claims = append $claims (dict "name" "backups" "claim" (include "holdfast.backupClaim" .) "readOnly" true) }}
  {{- /* Kubernetes expands $(NAME) and $$ in arguments. */}}
  {{- $file = print "/backups/" (trimPrefix "/backups/" $file | replace "$" "$$") }}
{{- end }}
{{- $args := list "restore" $file "--data=/data/holdfast" "--keep-domain" (print "--require-stopped=" (include "holdfast.servers" .)) }}
{{- with .Values.restore.above }}
  {{- if kindIs "float64" . }}
    {{- fail "restore.above was read as a floating-point number, which loses digits: put it in quotes" }}
  {{- end }}
  {{- $args = append $args (printf "--above=%v" .) }}
{{- end }}
{{- $pod := dict "root" . "tool" "restore" "args" $args "claims" $claims "stdin" (eq $file "-") "resources" (.Values.backup).resources }}
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: {{ $data }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "holdfast.selector" . | nindent 4 }}
  annotations: {holdfast/restored: "true"}
spec: {{- include "holdfast.claim" .Values.storage | nindent 2 }}
---
apiVersion: batch/v1
kind: Job
metadata: {{- include "holdfast.metadata" (list . "-restore") | nindent 2 }}
spec:
  backoffLimit: 0
  template: {{- include "holdfast.toolPod" $pod | nindent 4 }}
{{- else if .Values.restore }}
{{- fail "restore cannot be a value of a release, because a repeated restore can repeat tokens; see 'Restore' in docs/operate/kubernetes.md" }}
{{- end }}
