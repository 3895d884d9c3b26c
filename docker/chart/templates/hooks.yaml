{{- /* The pods that Helm runs around a change, and for `helm test`. The scripts in files/ say what they do. */ -}}
{{- $labels := include "ottla.podLabels" (list . "hook" .Values.hooks.podLabels) | fromYaml -}}
{{- $jobs := dict -}}

{{- if .Values.hooks.drain -}}
  {{- $env := dict
    "REPLICAS" (int .Values.replicas)
    "VOTERS" .Values.controllers.count
    "SEPARATE" .Values.controllers.separate
    "PROTOCOL" (include "ottla.protocolOfNodes" .)
    "BROKER_HOST" (include "ottla.sets" . | fromYaml).broker.host -}}
  {{- $command := list "bash" "-c" (.Files.Get "files/drain.sh") -}}
  {{- $_ := set $jobs "drain" (dict "when" "pre-upgrade,pre-rollback" "command" $command "env" $env "isEarly" true) -}}
{{- end -}}

{{- if and .Values.sasl.users (without .Values.sasl.mechanisms "PLAIN") -}}
  {{- $command := include "ottla.userNames" . | splitList " " | concat (list "bash" "/etc/ottla/users.sh") -}}
  {{- $_ := set $jobs "users" (dict "when" "post-install,post-upgrade,post-rollback" "command" $command) -}}
{{- end -}}

{{- range $name, $job := $jobs }}
---
apiVersion: batch/v1
kind: Job
metadata:
  {{- include "ottla.metadata" (list $ (print "-" $name)) | nindent 2 }}
  annotations:
    helm.sh/hook: {{ $job.when }}
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
    helm.sh/hook-output-log-policy: hook-failed
spec:
  backoffLimit: 0
  template:
    metadata:
      labels: {{ toJson $labels }}
    spec: {{- include "ottla.hookPod" (set $job "root" $) | nindent 6 }}
{{- end }}
---
apiVersion: v1
kind: Pod
metadata:
  {{- include "ottla.metadata" (list . "-test" $labels) | nindent 2 }}
  annotations:
    helm.sh/hook: test
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
    helm.sh/hook-output-log-policy: hook-succeeded,hook-failed
{{- $command := list "bash" "-ec" "source /etc/ottla/passwords.sh; exec ottla status" }}
spec: {{- include "ottla.hookPod" (dict "root" . "command" $command) | nindent 2 }}
