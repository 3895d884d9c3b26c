{{/*
The files of settings. Nothing in those of nodes depends on `replicas`, so that scaling restarts no pod.
${pod:NAME} is a variable of the pod or of start.sh, and ${mount:FOLDER:FILE} the content of a file.
*/}}

{{/* The server.properties of a node: (list $ ROLES). */}}
{{- define "ottla.serverProperties" -}}
{{- $ := first . -}}
{{- $given := dict -}}
{{- include "ottla.flatten" (list $given "" $.Values.config) -}}
{{- $own := include "ottla.settings.own" . | fromYaml -}}
{{- $ofBoth := include "ottla.settings.own" (list $ "broker,controller") | fromYaml -}}
{{- $others := list "broker.id" "controller.quorum.voters" "log.dir" "security.inter.broker.protocol" -}}
{{- range $key, $_ := omit $given "config.providers" -}}
  {{- if or (hasKey $ofBoth $key) (has $key $others) -}}
    {{- fail (print "config sets " $key ", which the chart derives from other values: set those instead.") -}}
  {{- end -}}
{{- end -}}
{{- with get $given "config.providers" }}{{ $_ := set $own "config.providers" (print "pod,mount," .) }}{{ end -}}
{{- $defaults := include "ottla.settings.defaults" $ | fromYaml -}}
{{- include "ottla.properties" (mergeOverwrite $defaults $given $own) -}}
{{- end }}

{{/* The client.properties with which hooks and `kubectl exec` act as the nodes' user. */}}
{{- define "ottla.clientProperties" -}}
{{- $host := (include "ottla.sets" . | fromYaml).broker.host -}}
{{- $servers := list -}}
{{- range min 3 .Values.replicas | int | until -}}
  {{- $servers = append $servers (print (replace "{id}" (toString .) $host) ":9094") -}}
{{- end -}}
{{- $settings := include "ottla.settings.shared" . | fromYaml -}}
{{- $_ := set $settings "bootstrap.servers" (join "," $servers) -}}
{{- $_ := set $settings "security.protocol" (include "ottla.protocol" .) -}}
{{- if .Values.sasl.enabled -}}
  {{- $_ := set $settings "sasl.mechanism" "PLAIN" -}}
  {{- $_ := set $settings "sasl.jaas.config" (print (include "ottla.nodeLogin" .) ";") -}}
{{- end -}}
{{- include "ottla.properties" $settings -}}
{{- end }}

{{/* What `config` may replace. */}}
{{- define "ottla.settings.defaults" -}}
{{- $factor := include "ottla.replicationFactor" . | int -}}
{{- $inSync := ge $factor 3 | ternary 2 1 -}}
offsets.topic.replication.factor: {{ $factor }}
transaction.state.log.replication.factor: {{ $factor }}
share.coordinator.state.topic.replication.factor: {{ $factor }}
ottla.registry.topic.replication.factor: {{ $factor }}
min.insync.replicas: {{ $inSync }}
transaction.state.log.min.isr: {{ $inSync }}
share.coordinator.state.topic.min.isr: {{ $inSync }}
{{- $hosts := list }}
{{- range $service, $_ := include "ottla.httpPorts" . | fromYaml }}
  {{- $hosts = include "ottla.serviceHosts" (list $ (print "-" $service)) | fromJsonArray | concat $hosts }}
{{- end }}
ottla.http.allowed.hosts: {{ join "," $hosts | quote }}
{{- if .Values.zones.enabled }}
replica.selector.class: org.apache.kafka.common.replica.RackAwareReplicaSelector
{{- end }}
{{- end }}

{{/* What `config` must not have: (list $ ROLES). */}}
{{- define "ottla.settings.own" -}}
{{- $ := first . -}}
{{- $roles := last . -}}
{{- $sets := include "ottla.sets" $ | fromYaml -}}
{{- $ofVoters := $sets.controller | default $sets.broker -}}
{{- $voters := list -}}
{{- $addresses := list -}}
{{- range $.Values.controllers.count | int | until -}}
  {{- $id := add $ofVoters.firstId . | toString -}}
  {{- $addresses = append $addresses (print (replace "{id}" $id $ofVoters.host) ":9093") -}}
  {{- $voters = append $voters (print $id "@" (last $addresses)) -}}
{{- end -}}
node.id: ${pod:NODE_ID}
process.roles: {{ $roles }}
log.dirs: /var/lib/kafka/data
controller.quorum.bootstrap.servers: {{ join "," $addresses }}
{{- if contains "controller" $roles }}
ottla.initial.controllers: {{ join "," $voters }}
controller.quorum.auto.join.enable: true
{{- end }}
default.replication.factor: {{ include "ottla.replicationFactor" $ }}
ottla.balance.enable: {{ $.Values.balancing.enabled }}
ottla.metrics.listener: ":9404"
{{- if contains "broker" $roles }}
  {{- $ports := include "ottla.httpPorts" $ | fromYaml }}
  {{- range $service := list "console" "registry" "rest" }}
ottla.{{ $service }}.listener: "{{ with get $ports $service }}:{{ . }}{{ end }}"
  {{- end }}
ottla.console.url: {{ $.Values.console.url | quote }}
ottla.http.login.listeners: CLIENT
  {{- if $.Values.zones.enabled }}
broker.rack: ${pod:ZONE}
  {{- end }}
{{- end }}
{{ include "ottla.settings.listeners" . }}
{{ include "ottla.settings.shared" $ }}
{{ include "ottla.settings.logins" $ }}
{{- end }}

{{/* (list $ ROLES) */}}
{{- define "ottla.settings.listeners" -}}
{{- $ := first . -}}
{{- $roles := last . -}}
{{- $set := get (include "ottla.sets" $ | fromYaml) (eq $roles "controller" | ternary "controller" "broker") -}}
{{- $host := replace "{id}" "${pod:NODE_ID}" $set.host -}}
{{- $bound := list -}}
{{- $advertised := list -}}
{{- $protocols := list -}}
{{- range $name, $port := dict "CLIENT" 9092 "CONTROLLER" 9093 "INTERNAL" 9094 "EXTERNAL" 9095 -}}
  {{- $protocols = append $protocols (print $name ":" (include "ottla.protocol" $)) -}}
  {{- $role := eq $name "CONTROLLER" | ternary "controller" "broker" -}}
  {{- if and (contains $role $roles) (or (ne $name "EXTERNAL") $.Values.external.enabled) -}}
    {{- $address := eq $name "EXTERNAL" | ternary "${pod:EXTERNAL_ADDRESS}" (print $host ":" $port) -}}
    {{- $bound = append $bound (print $name "://:" $port) -}}
    {{- $advertised = append $advertised (print $name "://" $address) -}}
  {{- end -}}
{{- end -}}
listeners: {{ join "," $bound }}
advertised.listeners: {{ join "," $advertised }}
listener.security.protocol.map: {{ join "," $protocols }}
controller.listener.names: CONTROLLER
inter.broker.listener.name: INTERNAL
{{- if $.Values.tls.clientAuth }}
  {{- range list "client" "controller" "internal" "external" }}
listener.name.{{ . }}.ssl.client.auth: required
  {{- end }}
{{- end }}
{{- end }}

{{/* What nodes and clients have in common. A node reads the three files of TLS again every ten seconds. */}}
{{- define "ottla.settings.shared" -}}
config.providers: pod,mount
config.providers.pod.class: org.apache.kafka.common.config.provider.EnvVarConfigProvider
config.providers.mount.class: org.apache.kafka.common.config.provider.DirectoryConfigProvider
{{- if .Values.tls.enabled }}
ssl.keystore.type: PEM
ssl.keystore.key: ${mount:/etc/ottla-tls:tls.key}
ssl.keystore.certificate.chain: ${mount:/etc/ottla-tls:tls.crt}
ssl.truststore.type: PEM
ssl.truststore.location: /etc/ottla-tls/ca.crt
{{- end }}
{{- end }}

{{/* Nodes log in with PLAIN, because SCRAM's users are in the metadata, which a node reads only after its login. */}}
{{- define "ottla.settings.logins" -}}
{{- if .Values.sasl.enabled -}}
sasl.enabled.mechanisms: {{ join "," .Values.sasl.mechanisms }}
sasl.mechanism.inter.broker.protocol: PLAIN
sasl.mechanism.controller.protocol: PLAIN
  {{- range list "controller" "internal" }}
listener.name.{{ . }}.sasl.enabled.mechanisms: PLAIN
listener.name.{{ . }}.plain.sasl.jaas.config: >-
  {{ include "ottla.nodeLogin" $ }} user_ottla-node=${mount:/run/ottla:node-password};
  {{- end }}
  {{- range $listener := list "client" "external" }}
    {{- range $.Values.sasl.mechanisms }}
listener.name.{{ $listener }}.{{ lower . }}.sasl.jaas.config: >-
      {{- if eq . "PLAIN" }}
  org.apache.kafka.common.security.plain.PlainLoginModule required${mount:/run/ottla:plain-users};
      {{- else }}
  org.apache.kafka.common.security.scram.ScramLoginModule required;
      {{- end }}
    {{- end }}
  {{- end }}
{{- end }}
{{- if .Values.acls.enabled }}
authorizer.class.name: org.apache.kafka.metadata.authorizer.StandardAuthorizer
super.users: >-
  User:ottla-node{{ range .Values.acls.superUsers }};User:{{ . }}{{ end }}
{{- end }}
{{- end }}

{{- define "ottla.nodeLogin" -}}
org.apache.kafka.common.security.plain.PlainLoginModule required username="ottla-node" {{ "" -}}
password=${mount:/run/ottla:node-password}
{{- end }}

{{/*
Puts settings into a dict as texts: (list DICT PREFIX SETTINGS). `--set config.num.partitions=3` nests them, and Helm
reads every number of a file as a float, which it would print as 1e+06.
*/}}
{{- define "ottla.flatten" -}}
{{- $flat := first . -}}
{{- range $part, $value := last . -}}
  {{- $key := print (index $ 1) $part -}}
  {{- if kindIs "map" $value -}}
    {{- include "ottla.flatten" (list $flat (print $key ".") $value) -}}
  {{- else if hasKey $flat $key -}}
    {{- fail (print "config sets " $key " twice, as a flat and a nested key. With --set, escape dots as \\.") -}}
  {{- else if and (kindIs "float64" $value) (or (gt $value 9e15) (lt $value -9e15)) -}}
    {{- fail (print "config sets " $key " to a number that Helm would round: put it in quotes.") -}}
  {{- else if not (kindIs "invalid" $value) -}}
    {{- $texts := list -}}
    {{- range kindIs "slice" $value | ternary $value (list $value) -}}
      {{- $texts = append $texts (kindIs "string" . | ternary . (toJson .)) -}}
    {{- end -}}
    {{- $_ := set $flat $key (join "," $texts) -}}
  {{- end -}}
{{- end -}}
{{- end }}

{{/* Prints a dict as a properties file, in which no value can end its line. */}}
{{- define "ottla.properties" -}}
{{- range $key, $value := . -}}
{{ $key }}={{ toString $value | replace `\` `\\` | replace "\n" `\n` | replace "\r" `\r` }}
{{ end -}}
{{- end }}
