{{/*
The rule group for the backups, from the metrics of kube-state-metrics. It takes a list of the
context and the job label.

The schedule can be anything, so an age alone means nothing. A backup of over an hour is fine if no
run was due since, and the next one lies ahead. A suspended CronJob has no next run. The alert
waits for longer than a Job may take, and than one failure of an hourly backup lasts.
*/}}
{{- define "holdfast.backupRules" -}}
{{- $root := first . -}}
{{- $name := include "holdfast.backupName" $root -}}
{{- $series := printf "max by (namespace, cronjob) (kube_cronjob_%%s{namespace=%q,cronjob=%q})" $root.Release.Namespace $name -}}
{{- $success := printf "(%s or %s)" (printf $series "status_last_successful_time") (printf $series "created") -}}
name: holdfast-backup
rules:
  - alert: HoldfastBackupOld
    expr: >
      time() - {{ $success }} > 3600
      unless ({{ printf $series "next_schedule_time" }} > time()
      unless {{ printf $series "status_last_schedule_time" }} > {{ $success }})
    for: 90m
    labels: {severity: warning, job: {{ last . | quote }}}
    annotations:
      summary: "A scheduled backup has failed or did not start. Check the CronJob {{ $name }} and the logs of its Jobs."
{{- end }}
