{{- /* Asks cert-manager for the one certificate of all nodes. They also show it to each other as clients. */ -}}
{{- if .Values.tls.certManager.issuerRef.name -}}
{{- $names := include "ottla.serviceHosts" (list . "") | fromJsonArray -}}
{{- range $service, $_ := include "ottla.httpPorts" . | fromYaml -}}
  {{- $names = include "ottla.serviceHosts" (list $ (print "-" $service)) | fromJsonArray | concat $names -}}
{{- end -}}
{{- range include "ottla.sets" . | fromYaml -}}
  {{- $names = append $names (regexReplaceAll "^[^.]+" .host "*") -}}
{{- end -}}
{{- $addresses := list -}}
{{- if regexMatch "^[0-9.]+$" .Values.external.host -}}
  {{- $addresses = list .Values.external.host -}}
{{- else if .Values.external.enabled -}}
  {{- range .Values.replicas | int | until -}}
    {{- $names = append $names (replace "{id}" (toString .) $.Values.external.host) -}}
  {{- end -}}
{{- end -}}
{{- /* `kubectl port-forward` needs localhost. */ -}}
{{- $names = concat $names (list "localhost") (.Values.tls.certManager.extraDnsNames | default list) -}}
apiVersion: cert-manager.io/v1
kind: Certificate
metadata: {{- include "ottla.metadata" (list . "") | nindent 2 }}
spec:
  secretName: {{ include "ottla.tlsSecret" . }}
  issuerRef: {{ toJson .Values.tls.certManager.issuerRef }}
  commonName: {{ include "ottla.name" . | quote }}
  dnsNames: {{- uniq $names | toYaml | nindent 4 }}
  {{- with $addresses }}
  ipAddresses: {{ toJson . }}
  {{- end }}
  usages: [digital signature, key encipherment, server auth, client auth]
  privateKey: {encoding: PKCS8, rotationPolicy: Always}
{{- end }}
