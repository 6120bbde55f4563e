{{- if (.Values.tls.certManager).enabled }}
{{- $name := include "holdfast.name" . }}
{{- $domain := include "holdfast.domain" . }}
{{- $settings := .Values.tls.certManager }}
apiVersion: cert-manager.io/v1
kind: Issuer
metadata: {{- include "holdfast.metadata" (list . "-self-signed") | nindent 2 }}
spec:
  selfSigned: {}
{{- range list "client" "peer" }}
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata: {{- include "holdfast.metadata" (list $ (printf "-%s-ca" .)) | nindent 2 }}
spec:
  isCA: true
  commonName: {{ $name }}-{{ . }}-ca
  secretName: {{ $name }}-{{ . }}-ca
  duration: 87600h
  # With a new key, certificates from before and after a renewal would refuse each other.
  privateKey: {algorithm: ECDSA, size: 256, rotationPolicy: Never}
  issuerRef: {group: cert-manager.io, kind: Issuer, name: {{ $name }}-self-signed}
---
apiVersion: cert-manager.io/v1
kind: Issuer
metadata: {{- include "holdfast.metadata" (list $ (printf "-%s-ca" .)) | nindent 2 }}
spec:
  ca: {secretName: {{ $name }}-{{ . }}-ca}
{{- end }}

{{- $service := printf "%s.%s" $name .Release.Namespace }}
{{- $hosts := list $name $service (print $service ".svc") (print $service ".svc.cluster.local") (print "*." $domain ".cluster.local") "localhost" }}
{{- $pods := list }}
{{- /* Names more pods than exist, so that a new pod need not wait for a new certificate. */}}
{{- range until (int (max .Values.replicas 9)) }}
  {{- $pods = append $pods (printf "%s-%d" $name .) }}
  {{- $hosts = append $hosts (printf "%s-%d.%s" $name . $domain) }}
{{- end }}
{{- $hosts = concat $hosts (default list $settings.dnsNames) | uniq }}
{{- $operators := regexSplit `\s*,\s*` (trim .Values.tls.operatorCertName) -1 | compact }}
{{- $specs := dict }}
{{- $_ := set $specs "server" (dict "commonName" (print $name "-server") "dnsNames" $hosts "usages" (list "server auth")) }}
{{- $_ := set $specs "peer" (dict "commonName" (print $name "-peer") "dnsNames" $pods "usages" (list "server auth" "client auth")) }}
{{- $_ := set $specs "operator" (dict "commonName" (first $operators) "usages" (list "client auth")) }}
{{- range $settings.clients }}
  {{- $client := ternary (dict "name" .) . (kindIs "string" .) }}
  {{- if has $client.name $operators }}
    {{- fail (printf "tls.certManager.clients: %s is the name of an operator" $client.name) }}
  {{- end }}
  {{- $spec := dict "commonName" $client.name "usages" (list "client auth") }}
  {{- $_ := set $specs (print "client-" $client.name) (merge $spec (pick $client "secretTemplate")) }}
{{- end }}

{{- range $use, $spec := $specs }}
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata: {{- include "holdfast.metadata" (list $ (printf "-%s-tls" $use)) | nindent 2 }}
spec:
  {{- omit $spec "usages" | toYaml | nindent 2 }}
  usages: {{ prepend $spec.usages "digital signature" | toJson }}
  secretName: {{ $name }}-{{ $use }}-tls
  duration: {{ default "2160h" $settings.duration }}
  privateKey: {algorithm: ECDSA, size: 256, encoding: PKCS8, rotationPolicy: Always}
  issuerRef: {group: cert-manager.io, kind: Issuer, name: {{ $name }}-{{ ternary "peer" "client" (eq $use "peer") }}-ca}
{{- end }}
{{- end }}
