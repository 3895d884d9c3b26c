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
  ¶ The name {{ $name }} must begin with a letter, and have no dot and at most 40 characters: set fullnameOverride.
{{- end }}
{{- if and (not .Values.controllers.separate) (lt $replicas $voters) }}
  ¶ replicas={{ $replicas }} is less than controllers.count={{ $voters }}, and the controllers run in the brokers'
  pods. For one node, set both to 1.
{{- else if lt $replicas $factor }}
  ¶ replicas={{ $replicas }} is too few brokers for replicationFactor={{ $factor }}: change one of them.
{{- end }}
{{- if and .Values.console.url (not .Values.console.enabled) }}
  ¶ console.url is set, and console.enabled is false.
{{- end }}
{{- if and .Values.monitoring.rules.enabled (not .Values.monitoring.podMonitor.enabled) }}
  ¶ monitoring.rules.enabled needs monitoring.podMonitor.enabled, whose series the rules select.
{{- end }}
{{- end }}

{{- define "ottla.reasons.tls" -}}
{{- $tls := .Values.tls }}
{{- $issuer := $tls.certManager.issuerRef.name }}
{{- if and $tls.enabled (eq (empty $tls.existingSecret) (empty $issuer)) }}
  ¶ tls.enabled needs exactly one of tls.existingSecret and tls.certManager.issuerRef.name.
{{- end }}
{{- if and (not $tls.enabled) (or $tls.existingSecret $issuer $tls.clientAuth) }}
  ¶ tls.existingSecret, tls.certManager.issuerRef.name and tls.clientAuth need tls.enabled=true.
{{- end }}
{{- if and $tls.certManager.extraDnsNames (not $issuer) }}
  ¶ tls.certManager.extraDnsNames needs tls.certManager.issuerRef.name.
{{- end }}
{{- end }}

{{- define "ottla.reasons.sasl" -}}
{{- $sasl := .Values.sasl }}
{{- if and $sasl.enabled (eq (empty $sasl.existingSecret) (empty $sasl.nodePassword)) }}
  ¶ sasl.enabled needs exactly one of sasl.nodePassword and sasl.existingSecret.
{{- end }}
{{- if and (not $sasl.enabled) (or $sasl.users $sasl.nodePassword $sasl.existingSecret .Values.acls.enabled) }}
  ¶ sasl.users, sasl.nodePassword, sasl.existingSecret and acls.enabled need sasl.enabled=true.
{{- end }}
{{- if and .Values.acls.superUsers (not .Values.acls.enabled) }}
  ¶ acls.superUsers needs acls.enabled=true. Without it, every user may do everything.
{{- end }}
{{- if and $sasl.enabled (eq (join "," $sasl.mechanisms) "PLAIN") (not $sasl.users) }}
  ¶ sasl.mechanisms has only PLAIN, and sasl.users is empty: no client could log in.
{{- end }}
{{- $seen := list }}
{{- range $sasl.users }}
  {{- if eq .name "ottla-node" }}
    ¶ sasl.users has ottla-node, which is the user of the nodes: choose another name.
  {{- else if has .name $seen }}
    ¶ sasl.users has {{ .name }} twice.
  {{- else if eq (empty $sasl.existingSecret) (empty .password) }}
    ¶ The user {{ .name }} needs exactly one of a password in sasl.users and a key in sasl.existingSecret.
  {{- end }}
  {{- $seen = append $seen .name }}
{{- end }}
{{- end }}

{{- define "ottla.reasons.external" -}}
{{- $external := .Values.external }}
{{- $ports := include "ottla.externalPorts" . | fromYaml }}
{{- $isBalancer := eq $external.type "LoadBalancer" }}
{{- if ne $external.enabled (not (empty $external.host)) }}
  ¶ external.enabled and external.host need each other. The host is what clients are told: kafka-{id}.example.com.
{{- else if $external.enabled }}
  {{- if and (eq $external.host "{nodeIP}") (ne $external.type "NodePort") }}
    ¶ external.host={nodeIP} needs external.type=NodePort.
  {{- else if and $isBalancer $ports.step (gt (int .Values.replicas) 1) }}
    ¶ external.host needs {id} with external.type=LoadBalancer, because each broker has an address of its own.
  {{- end }}
  {{- if and (eq $external.host "{nodeIP}") .Values.tls.certManager.issuerRef.name }}
    ¶ The certificate of tls.certManager cannot name external.host={nodeIP}: use a name, or tls.existingSecret.
  {{- end }}
  {{- if gt (add $ports.first (mul $ports.step (sub .Values.replicas 1))) 65535 }}
    ¶ external.port={{ $ports.first }} leaves no port for each of replicas={{ .Values.replicas }}.
  {{- end }}
  {{- if and $external.loadBalancerSourceRanges (not $isBalancer) }}
    ¶ external.loadBalancerSourceRanges needs external.type=LoadBalancer.
  {{- end }}
{{- end }}
{{- end }}
