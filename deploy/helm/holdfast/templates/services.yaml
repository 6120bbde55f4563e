{{- $name := include "holdfast.name" . -}}
apiVersion: v1
kind: Service
metadata:
  name: {{ $name | quote }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "holdfast.selector" . | nindent 4 }}
spec:
  selector: {{- include "holdfast.selector" . | nindent 4 }}
  ports:
    - {name: client, port: 7433}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-members
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "holdfast.selector" . | nindent 4 }}
spec:
  clusterIP: None
  # Members must find each other before any of them can be ready.
  publishNotReadyAddresses: true
  selector: {{- include "holdfast.selector" . | nindent 4 }}
  ports:
    - {name: client, port: 7433}
    - {name: peer, port: 7434}
    - {name: metrics, port: 7435}
