{{/* Names, labels and the other small facts that follow from the values. */}}

{{- define "ottla.name" -}}
{{- $ofRelease := contains "ottla" .Release.Name | ternary .Release.Name (print .Release.Name "-ottla") -}}
{{ .Values.fullnameOverride | default $ofRelease }}
{{- end }}

{{/* The labels of everything that belongs to the release. They never change, so selectors use them. */}}
{{- define "ottla.selector" -}}
app.kubernetes.io/name: ottla
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{/* The metadata of an object: (list $ SUFFIX) or (list $ SUFFIX LABELS). */}}
{{- define "ottla.metadata" -}}
{{- $ := first . -}}
name: {{ print (include "ottla.name" $) (index . 1) | quote }}
namespace: {{ $.Release.Namespace | quote }}
labels:
  {{- $labels := include "ottla.selector" $ | fromYaml }}
  {{- $_ := set $labels "app.kubernetes.io/managed-by" $.Release.Service }}
  {{- $_ := set $labels "app.kubernetes.io/version" $.Chart.AppVersion }}
  {{- merge $labels (slice . 2 | first | default dict) | toYaml | nindent 2 }}
{{- end }}

{{- define "ottla.domain" -}}
{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end }}

{{/*
The StatefulSets, by component. A node's id is the ordinal of its pod. Pods whose id is below `votersBelow` are
controllers. `host` is the name of a pod in DNS.
*/}}
{{- define "ottla.sets" -}}
{{- $name := include "ottla.name" . -}}
{{- $controllers := .Values.controllers -}}
broker:
  suffix: ""
  firstId: 0
  replicas: {{ int .Values.replicas }}
  votersBelow: {{ $controllers.separate | ternary 0 $controllers.count }}
  host: {{ $name }}-{id}.{{ $name }}-headless.{{ include "ottla.domain" . }}
  resources: {{ toJson .Values.resources }}
  volumeSize: {{ .Values.persistence.size }}
{{- if $controllers.separate }}
controller:
  suffix: -controller
  firstId: 1000
  replicas: {{ $controllers.count }}
  votersBelow: 2000
  host: {{ $name }}-controller-{id}.{{ $name }}-controller-headless.{{ include "ottla.domain" . }}
  resources: {{ toJson $controllers.resources }}
  volumeSize: {{ $controllers.volumeSize }}
{{- end }}
{{- end }}

{{/* The HTTP services that are on, by the name that they have in settings and Services, with their ports. */}}
{{- define "ottla.httpPorts" -}}
{{ if .Values.console.enabled }}console: 9480{{ end }}
{{ if .Values.registry.enabled }}registry: 8081{{ end }}
{{ if .Values.restProxy.enabled }}rest: 8082{{ end }}
{{- end }}

{{/* The names under which a Service is found: (list $ SUFFIX). */}}
{{- define "ottla.serviceHosts" -}}
{{- $ := first . -}}
{{- $name := print (include "ottla.name" $) (last .) -}}
{{- $inNamespace := print $name "." $.Release.Namespace -}}
{{ list $name $inNamespace (print $inNamespace ".svc") (print $name "." (include "ottla.domain" $)) | toJson }}
{{- end }}

{{/* It has the form of Kafka's ids: 16 bytes in Base64. */}}
{{- define "ottla.clusterId" -}}
{{- $derived := print .Release.Namespace "/" (include "ottla.name" .) | sha256sum | trunc 21 -}}
{{ .Values.clusterId | default (print $derived "A") }}
{{- end }}

{{/* It does not depend on `replicas`, because scaling must change no setting. */}}
{{- define "ottla.replicationFactor" -}}
{{ int .Values.replicationFactor | default (min 3 .Values.controllers.count) }}
{{- end }}

{{- define "ottla.protocol" -}}
{{ if .Values.sasl.enabled }}SASL_{{ end }}{{ .Values.tls.enabled | ternary "SSL" "PLAINTEXT" }}
{{- end }}

{{/* All that two nodes must agree on to talk to each other, for the hook to compare. */}}
{{- define "ottla.protocolOfNodes" -}}
{{ include "ottla.protocol" . }}{{ if .Values.tls.clientAuth }} with client certificates{{ end }}
{{- end }}

{{- define "ottla.tlsSecret" -}}
{{ .Values.tls.existingSecret | default (print (include "ottla.name" .) "-tls") }}
{{- end }}

{{- define "ottla.userNames" -}}
{{ range $at, $user := .Values.sasl.users }}{{ if $at }} {{ end }}{{ $user.name }}{{ end }}
{{- end }}

{{/* From outside, a broker has the port `first` + `step` × id. */}}
{{- define "ottla.externalPorts" -}}
{{- $isNodePort := eq .Values.external.type "NodePort" -}}
first: {{ int .Values.external.port | default ($isNodePort | ternary 30090 9095) }}
step: {{ or $isNodePort (not (contains "{id}" .Values.external.host)) | ternary 1 0 }}
{{- end }}

{{/* The label `job` of the release's series, by which the alerts and the dashboard tell clusters apart. */}}
{{- define "ottla.job" -}}
ottla/{{ .Release.Namespace }}/{{ .Release.Name }}
{{- end }}
