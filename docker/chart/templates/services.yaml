{{- /* The Services for clients: Kafka's bootstrap address, the HTTP ports, and each broker from outside. */ -}}
{{- $brokers := include "ottla.podLabels" (list . "broker" dict) | fromYaml -}}
apiVersion: v1
kind: Service
metadata: {{- include "ottla.metadata" (list . "") | nindent 2 }}
spec:
  selector: {{ toJson $brokers }}
  ports:
    - {name: tcp-kafka, port: 9092, targetPort: kafka}

{{- range $service, $port := include "ottla.httpPorts" . | fromYaml }}
---
apiVersion: v1
kind: Service
metadata: {{- include "ottla.metadata" (list $ (print "-" $service)) | nindent 2 }}
spec:
  selector: {{ toJson $brokers }}
  {{- if ne $service "registry" }}
  # A session of the console and a consumer of the proxy live on one node.
  sessionAffinity: ClientIP
  {{- end }}
  ports:
    - {name: {{ $service }}, port: {{ $port }}, targetPort: {{ $service }}}
{{- end }}

{{- $external := .Values.external }}
{{- $ports := include "ottla.externalPorts" . | fromYaml }}
{{- range $id := $external.enabled | ternary .Values.replicas 0 | int | until }}
{{- $port := add $ports.first (mul $ports.step $id) }}
---
apiVersion: v1
kind: Service
metadata:
  {{- include "ottla.metadata" (list $ (printf "-%d-external" $id)) | nindent 2 }}
  {{- with $external.annotations }}
  annotations: {{ toJson . | replace "{id}" (toString $id) }}
  {{- end }}
spec:
  type: {{ $external.type }}
  {{- if ne $external.type "ClusterIP" }}
  externalTrafficPolicy: {{ $external.externalTrafficPolicy }}
  {{- end }}
  {{- with $external.loadBalancerSourceRanges }}
  loadBalancerSourceRanges: {{ toJson . }}
  {{- end }}
  # A broker may lead some partitions while it catches up on others.
  publishNotReadyAddresses: true
  selector:
    statefulset.kubernetes.io/pod-name: {{ include "ottla.name" $ }}-{{ $id }}
  ports:
    - name: tcp-kafka
      port: {{ $port }}
      targetPort: external
      {{- if eq $external.type "NodePort" }}
      nodePort: {{ $port }}
      {{- end }}
{{- end }}
