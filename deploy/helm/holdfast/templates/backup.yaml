{{- if (.Values.backup).enabled }}
{{- $backup := .Values.backup }}
{{- $claim := dict "name" "backups" "claim" (include "holdfast.backupClaim" .) }}
{{- $pod := dict "root" . "tool" "backup" "claims" (list $claim) "resources" $backup.resources }}
{{- $args := list "backup" "--dir=/backups" (printf "--keep=%d" (int (default 24 $backup.keep))) }}
apiVersion: batch/v1
kind: CronJob
metadata:
  name: {{ include "holdfast.backupName" . }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "holdfast.selector" . | nindent 4 }}
spec:
  schedule: {{ default "17 * * * *" $backup.schedule | quote }}
  suspend: {{ default false .Values.stopped }}
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      backoffLimit: 3
      # A pod that cannot start must not block all later backups.
      activeDeadlineSeconds: 3000
      template: {{- include "holdfast.toolPod" (merge (dict "operator" true "patient" true "args" $args) $pod) | nindent 8 }}
{{- if not $backup.existingClaim }}
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  {{- include "holdfast.metadata" (list . "-backups") | nindent 2 }}
  annotations:
    helm.sh/resource-policy: keep
    argocd.argoproj.io/sync-options: Prune=false,Delete=false
spec: {{- include "holdfast.claim" (merge dict (default dict $backup.storage) (dict "size" "8Gi")) | nindent 2 }}
---
{{- $template := include "holdfast.toolPod" (merge (dict "tool" "bind" "args" (list "version")) $pod) }}
# Most storage classes bind a claim only when a pod uses it. Without this Job, "helm install --wait"
# would wait for the first backup. A Job cannot be changed, so its name depends on its contents.
apiVersion: batch/v1
kind: Job
metadata: {{- include "holdfast.metadata" (list . (print "-bind-" (sha256sum $template | trunc 5))) | nindent 2 }}
spec:
  template: {{- $template | nindent 4 }}
{{- end }}
{{- end }}
