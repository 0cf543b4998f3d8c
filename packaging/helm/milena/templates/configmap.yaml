apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "milena.name" . }}
  labels: {{- include "milena.labels" . | nindent 4 }}
data: {{- include "milena.files" . | nindent 2 }}
{{- with .Values.manifest }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "milena.name" $ }}-manifest
  labels: {{- include "milena.labels" $ | nindent 4 }}
data:
  cluster.toml: {{ toJson . }}
{{- end }}
