{{/* What the pods of nodes and of hooks have in common. */}}

{{- define "ottla.pod" -}}
automountServiceAccountToken: false
{{- /* A Service whose name begins with "kafka" would add variables that look like settings. */}}
enableServiceLinks: false
securityContext: {{ toJson .Values.podSecurityContext }}
{{- range $key, $value := pick .Values "nodeSelector" "tolerations" "priorityClassName" "serviceAccountName" }}
  {{- with $value }}
{{ $key }}: {{ toJson . }}
  {{- end }}
{{- end }}
{{- with .Values.image.pullSecrets }}
imagePullSecrets:
  {{- range . }}
  - name: {{ quote . }}
  {{- end }}
{{- end }}
{{- end }}

{{- define "ottla.container" -}}
image: {{ print .Values.image.repository ":" (.Values.image.tag | default .Chart.AppVersion) | quote }}
imagePullPolicy: {{ .Values.image.pullPolicy }}
securityContext: {{ toJson .Values.securityContext }}
terminationMessagePolicy: FallbackToLogsOnError
{{- end }}

{{/* (list $ OPTIONAL). A hook that runs before an upgrade may find none of them. */}}
{{- define "ottla.volumes" -}}
{{- $ := first . -}}
- name: settings
  configMap: {name: {{ include "ottla.name" $ | quote }}, optional: {{ last . }}}
{{- if $.Values.tls.enabled }}
- name: tls
  secret: {secretName: {{ include "ottla.tlsSecret" $ | quote }}, optional: {{ last . }}}
{{- end }}
{{- if $.Values.sasl.enabled }}
- name: passwords
  secret:
    secretName: {{ $.Values.sasl.existingSecret | default (print (include "ottla.name" $) "-passwords") | quote }}
    optional: {{ last . }}
- name: logins
  emptyDir: {medium: Memory, sizeLimit: 4Mi}
{{- end }}
{{- end }}

{{/* Whole folders, because the kubelet never renews a subPath. */}}
{{- define "ottla.mounts" -}}
- {name: settings, mountPath: /etc/ottla, readOnly: true}
{{- if .Values.tls.enabled }}
- {name: tls, mountPath: /etc/ottla-tls, readOnly: true}
{{- end }}
{{- if .Values.sasl.enabled }}
- {name: passwords, mountPath: /etc/ottla-passwords, readOnly: true}
- {name: logins, mountPath: /run/ottla}
{{- end }}
{{- end }}

{{/* The labels of a pod: (list $ COMPONENT LABELS). */}}
{{- define "ottla.podLabels" -}}
{{- $own := set (include "ottla.selector" (first .) | fromYaml) "app.kubernetes.io/component" (index . 1) -}}
{{ merge $own (last . | default dict) | toYaml }}
{{- end }}

{{/* The spec of a hook's pod: (dict "root" $ "command" LIST "env" DICT "isEarly" BOOL). */}}
{{- define "ottla.hookPod" -}}
{{ include "ottla.pod" .root }}
restartPolicy: Never
containers:
  - name: ottla
    {{- include "ottla.container" .root | nindent 4 }}
    command: {{- toYaml .command | nindent 6 }}
    env:
      - {name: OTTLA_PROFILE, value: /etc/ottla/client.properties}
      {{- range $name, $value := .env }}
      - {name: {{ $name }}, value: {{ quote $value }}}
      {{- end }}
    resources: {{ toJson .root.Values.hooks.resources }}
    volumeMounts: {{- include "ottla.mounts" .root | nindent 6 }}
volumes: {{- include "ottla.volumes" (list .root (.isEarly | default false)) | nindent 2 }}
{{- end }}
