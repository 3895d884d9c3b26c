{{- /* The settings and scripts that pods mount, and the passwords if the values have them. */ -}}
{{- include "ottla.check" . -}}
{{- $ofVoters := .Values.controllers.separate | ternary "controller" "broker,controller" -}}
apiVersion: v1
kind: ConfigMap
metadata: {{- include "ottla.metadata" (list . "") | nindent 2 }}
data:
  {{- dict
    "broker.properties" (include "ottla.serverProperties" (list . "broker"))
    "controller.properties" (include "ottla.serverProperties" (list . $ofVoters))
    "client.properties" (include "ottla.clientProperties" .)
    "passwords.sh" (.Files.Get "files/passwords.sh")
    "start.sh" (.Files.Get "files/start.sh")
    "users.sh" (.Files.Get "files/users.sh")
    | toYaml | nindent 2 }}
  # The hook before the next upgrade compares these with its own values.
  replicas: {{ int .Values.replicas | quote }}
  controllers.count: {{ quote .Values.controllers.count }}
  controllers.separate: {{ quote .Values.controllers.separate }}
  protocol: {{ include "ottla.protocolOfNodes" . }}
{{- if .Values.sasl.nodePassword }}
---
apiVersion: v1
kind: Secret
metadata: {{- include "ottla.metadata" (list . "-passwords") | nindent 2 }}
data:
  ottla-node: {{ b64enc .Values.sasl.nodePassword | quote }}
  {{- range .Values.sasl.users }}
  {{ quote .name }}: {{ b64enc .password | quote }}
  {{- end }}
{{- end }}
