{{- /* Who may connect to the pods. Only those of the release reach the ports between nodes. */ -}}
{{- if .Values.networkPolicy.enabled -}}
{{- $release := include "ottla.selector" . | fromYaml -}}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {{- include "ottla.metadata" (list . "") | nindent 2 }}
spec:
  podSelector:
    matchLabels: {{ toJson $release }}
  policyTypes: [Ingress]
  ingress:
    - from:
        - podSelector:
            matchLabels: {{ toJson $release }}
    - ports:
        - port: 9092
        {{- range include "ottla.httpPorts" . | fromYaml }}
        - port: {{ . }}
        {{- end }}
        {{- if and .Values.external.enabled (eq .Values.external.type "ClusterIP") }}
        - port: 9095
        {{- end }}
      {{- with .Values.networkPolicy.clients }}
      from: {{ toJson . }}
      {{- end }}
    - ports:
        - port: 9404
        {{- if and .Values.external.enabled (ne .Values.external.type "ClusterIP") }}
        - port: 9095
        {{- end }}
{{- end }}
