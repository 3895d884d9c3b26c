{{- /*
Scraping, alerts and the dashboard. files/alerts.yml and files/dashboard.json are links to those in docs/, and
`helm package` puts their content in. Both tell clusters apart by the label `job`, so each release has its own.
*/ -}}
{{- $monitoring := .Values.monitoring -}}
{{- $job := include "ottla.job" . -}}
{{- $noLink := " is not a symlink to the file in docs/: clone with core.symlinks=true, or use a packaged chart." -}}

{{- if $monitoring.podMonitor.enabled }}
---
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata: {{- include "ottla.metadata" (list . "" $monitoring.podMonitor.labels) | nindent 2 }}
spec:
  selector:
    matchLabels: {{- include "ottla.selector" . | nindent 6 }}
  podMetricsEndpoints:
    - port: metrics
      interval: {{ $monitoring.podMonitor.interval }}
      relabelings:
        - {action: replace, targetLabel: job, replacement: {{ quote $job }}}
        # The address of a pod changes with each restart.
        - {action: replace, targetLabel: instance, sourceLabels: [__meta_kubernetes_pod_name]}
{{- end }}

{{- if $monitoring.rules.enabled }}
{{- $source := .Files.Get "files/alerts.yml" | replace `job=~"ottla.*"` (printf "job=%q" $job) | fromYaml }}
{{- $unknown := $monitoring.rules.without | default list }}
{{- $rules := list }}
{{- range (required (print "files/alerts.yml" $noLink) $source.groups | first).rules }}
  {{- $_ := merge .labels (dict "namespace" $.Release.Namespace "release" $.Release.Name) }}
  {{- if not (has .alert $unknown) }}{{ $rules = append $rules . }}{{ end }}
  {{- $unknown = without $unknown .alert }}
{{- end }}
{{- with $unknown }}
  {{- fail (print "monitoring.rules.without lists " (join ", " .) ": no such alert.") }}
{{- end }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata: {{- include "ottla.metadata" (list . "" $monitoring.rules.labels) | nindent 2 }}
spec:
  groups:
    - name: {{ quote $job }}
      rules: {{- toYaml $rules | nindent 8 }}
{{- end }}

{{- if $monitoring.dashboard.enabled }}
{{- $dashboard := .Files.Get "files/dashboard.json" | fromJson }}
{{- range (required (print "files/dashboard.json" $noLink) $dashboard.templating).list }}
  {{- if and (eq .name "job") $monitoring.podMonitor.enabled }}
    {{- $_ := set . "query" (replace ", job)" (printf "{job=%q}, job)" $job) .query) }}
  {{- end }}
{{- end }}
{{- $_ := set $dashboard "uid" (print "ottla-" (sha256sum $job | trunc 12)) }}
{{- $_ := set $dashboard "title" (print "Ottla " .Release.Namespace "/" .Release.Name) }}
---
apiVersion: v1
kind: ConfigMap
metadata: {{- include "ottla.metadata" (list . "-dashboard" $monitoring.dashboard.labels) | nindent 2 }}
data:
  {{ $dashboard.uid }}.json: {{ toJson $dashboard | quote }}
{{- end }}
