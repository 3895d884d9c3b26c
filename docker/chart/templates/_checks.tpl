{{/* Refuses values that contradict each other. values.schema.json has checked each of them alone. */}}

{{- define "ottla.check" -}}
{{- $reasons := list -}}
{{- range list "size" "tls" "sasl" "external" -}}
  {{- $reasons = include (print "ottla.reasons." .) $ | splitList "¶" | rest | concat $reasons -}}
{{- end -}}
{{- $text := "" -}}
{{- range $reasons }}{{ $text = print $text "\n" (regexReplaceAll `\s+` (trim .) " ") }}{{ end -}}
{{- if $text }}{{ fail $text }}{{ end -}}
{{- end }}

{{/* Each of the following prints its reasons to refuse, and begins each with ¶. */}}

{{- define "ottla.reasons.size" -}}
{{- $name := include "ottla.name" . }}
{{- $replicas := int .Values.replicas }}
{{- $voters := int .Values.controllers.count }}
{{- $factor := include "ottla.replicationFactor" . | int }}
{{- if not (regexMatch "^[a-z][-a-z0-9]{0,39}$" $name) }}
  ¶ The name {{ $name }} must start with a letter and have at most 40 characters and no dots: set fullnameOverride.
{{- end }}
{{- if and (not .Values.controllers.separate) (lt $replicas $voters) }}
  ¶ replicas={{ $replicas }} is less than controllers.count={{ $voters }}, but the controllers run in the broker
  pods. For a single node, set both to 1.
{{- else if lt $replicas $factor }}
  ¶ replicas={{ $replicas }} is less than replicationFactor={{ $factor }}: change one of them.
{{- end }}
{{- if and .Values.console.url (not .Values.console.enabled) }}
  ¶ console.url is set, but console.enabled is false.
{{- end }}
{{- if and .Values.monitoring.rules.enabled (not .Values.monitoring.podMonitor.enabled) }}
  ¶ monitoring.rules.enabled requires monitoring.podMonitor.enabled: the rules query the PodMonitor's metrics.
{{- end }}
{{- end }}

{{- define "ottla.reasons.tls" -}}
{{- $tls := .Values.tls }}
{{- $issuer := $tls.certManager.issuerRef.name }}
{{- if and $tls.enabled (eq (empty $tls.existingSecret) (empty $issuer)) }}
  ¶ tls.enabled requires exactly one of tls.existingSecret and tls.certManager.issuerRef.name.
{{- end }}
{{- if and (not $tls.enabled) (or $tls.existingSecret $issuer $tls.clientAuth) }}
  ¶ tls.existingSecret, tls.certManager.issuerRef.name and tls.clientAuth require tls.enabled=true.
{{- end }}
{{- if and $tls.certManager.extraDnsNames (not $issuer) }}
  ¶ tls.certManager.extraDnsNames requires tls.certManager.issuerRef.name.
{{- end }}
{{- end }}

{{- define "ottla.reasons.sasl" -}}
{{- $sasl := .Values.sasl }}
{{- if and $sasl.enabled (eq (empty $sasl.existingSecret) (empty $sasl.nodePassword)) }}
  ¶ sasl.enabled requires exactly one of sasl.nodePassword and sasl.existingSecret.
{{- end }}
{{- if and (not $sasl.enabled) (or $sasl.users $sasl.nodePassword $sasl.existingSecret .Values.acls.enabled) }}
  ¶ sasl.users, sasl.nodePassword, sasl.existingSecret and acls.enabled require sasl.enabled=true.
{{- end }}
{{- if and .Values.acls.superUsers (not .Values.acls.enabled) }}
  ¶ acls.superUsers requires acls.enabled=true. Without it, every user has full access.
{{- end }}
{{- if and $sasl.enabled (eq (join "," $sasl.mechanisms) "PLAIN") (not $sasl.users) }}
  ¶ sasl.mechanisms has only PLAIN, but sasl.users is empty: no client could authenticate.
{{- end }}
{{- $seen := list }}
{{- range $sasl.users }}
  {{- if eq .name "ottla-node" }}
    ¶ sasl.users lists ottla-node, which is reserved for inter-node authentication: choose another name.
  {{- else if has .name $seen }}
    ¶ sasl.users lists {{ .name }} twice.
  {{- else if eq (empty $sasl.existingSecret) (empty .password) }}
    ¶ User {{ .name }} requires either a password in sasl.users or a key in sasl.existingSecret, but not both.
  {{- end }}
  {{- $seen = append $seen .name }}
{{- end }}
{{- end }}

{{- define "ottla.reasons.external" -}}
{{- $external := .Values.external }}
{{- $ports := include "ottla.externalPorts" . | fromYaml }}
{{- $isBalancer := eq $external.type "LoadBalancer" }}
{{- if ne $external.enabled (not (empty $external.host)) }}
  ¶ Set external.enabled and external.host together. The host is advertised to clients: kafka-{id}.example.com.
{{- else if $external.enabled }}
  {{- if and (eq $external.host "{nodeIP}") (ne $external.type "NodePort") }}
    ¶ external.host={nodeIP} requires external.type=NodePort.
  {{- else if and $isBalancer $ports.step (gt (int .Values.replicas) 1) }}
    ¶ external.host must contain {id} with external.type=LoadBalancer, because each broker has its own address.
  {{- end }}
  {{- if and (eq $external.host "{nodeIP}") .Values.tls.certManager.issuerRef.name }}
    ¶ A tls.certManager certificate cannot cover external.host={nodeIP}: use a host name, or tls.existingSecret.
  {{- end }}
  {{- if gt (add $ports.first (mul $ports.step (sub .Values.replicas 1))) 65535 }}
    ¶ external.port={{ $ports.first }} is too high for replicas={{ .Values.replicas }}: ports would exceed 65535.
  {{- end }}
  {{- if and $external.loadBalancerSourceRanges (not $isBalancer) }}
    ¶ external.loadBalancerSourceRanges requires external.type=LoadBalancer.
  {{- end }}
{{- end }}
{{- end }}
