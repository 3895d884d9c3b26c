{{- /* The StatefulSets of brokers and of separate controllers, each with its headless Service and its budget. */ -}}
{{- include "ottla.check" . -}}
{{- $name := include "ottla.name" . -}}
{{- range $component, $set := include "ottla.sets" . | fromYaml }}
{{- $isBroker := eq $component "broker" }}
{{- $selector := include "ottla.podLabels" (list $ $component dict) | fromYaml }}
{{- $hasPlainUsers := and $isBroker $.Values.sasl.enabled (has "PLAIN" $.Values.sasl.mechanisms) }}

{{- /* All that a node reads only at its start. Certificates are not among it. */}}
{{- $roles := $isBroker | ternary "broker,controller" "controller" }}
{{- $read := list (include "ottla.serverProperties" (list $ $roles)) (and $hasPlainUsers $.Values.sasl.users) }}
{{- $annotations := dict "checksum/settings" (toJson $read | sha256sum) }}

{{- $apart := dict "topologyKey" "kubernetes.io/hostname" "labelSelector" (dict "matchLabels" $selector) }}
{{- $preference := dict "weight" 100 "podAffinityTerm" $apart }}
{{- $avoid := dict "preferredDuringSchedulingIgnoredDuringExecution" (list $preference) }}
{{- if $.Values.onePodPerMachine }}
  {{- $avoid = dict "requiredDuringSchedulingIgnoredDuringExecution" (list $apart) }}
{{- end }}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {{- include "ottla.metadata" (list $ $set.suffix $selector) | nindent 2 }}
spec:
  replicas: {{ $set.replicas }}
  {{- with $set.firstId }}
  ordinals: {start: {{ . }}}
  {{- end }}
  serviceName: {{ $name }}{{ $set.suffix }}-headless
  # No pod is ready before most voters run, so they cannot start one after the other.
  podManagementPolicy: Parallel
  selector:
    matchLabels: {{ toJson $selector }}
  template:
    metadata:
      labels: {{- include "ottla.podLabels" (list $ $component $.Values.podLabels) | nindent 8 }}
      annotations: {{- merge $annotations ($.Values.podAnnotations | default dict) | toYaml | nindent 8 }}
    spec:
      {{- include "ottla.pod" $ | nindent 6 }}
      terminationGracePeriodSeconds: 60
      affinity: {{ mergeOverwrite (dict "podAntiAffinity" $avoid) ($.Values.affinity | default dict) | toJson }}
      topologySpreadConstraints:
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {{ toJson $selector }}
        {{- if $.Values.zones.enabled }}
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: DoNotSchedule
          labelSelector:
            matchLabels: {{ toJson $selector }}
            {{- if not $.Values.controllers.separate }}
            # Brokers that are even over the zones may still have most voters in one.
            matchExpressions:
              - key: apps.kubernetes.io/pod-index
                operator: In
                values: {{ max 3 $set.votersBelow | int | until | toStrings | toJson }}
            {{- end }}
        {{- end }}
      containers:
        - name: ottla
          {{- include "ottla.container" $ | nindent 10 }}
          command: [bash, /etc/ottla/start.sh]
          env:
            - {name: POD_NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
            - {name: VOTERS_BELOW, value: {{ quote $set.votersBelow }}}
            - {name: CLUSTER_ID, value: {{ include "ottla.clusterId" $ | quote }}}
            - {name: OTTLA_PROFILE, value: /etc/ottla/client.properties}
            {{- if $hasPlainUsers }}
            - {name: PLAIN_USERS, value: {{ include "ottla.userNames" $ | quote }}}
            {{- end }}
            {{- if and $isBroker $.Values.zones.enabled }}
            - {name: ZONE, valueFrom: {fieldRef: {fieldPath: "metadata.labels['topology.kubernetes.io/zone']"}}}
            {{- end }}
            {{- if and $isBroker $.Values.external.enabled }}
            {{- $ports := include "ottla.externalPorts" $ | fromYaml }}
            - {name: NODE_IP, valueFrom: {fieldRef: {fieldPath: status.hostIP}}}
            - {name: EXTERNAL_HOST, value: {{ quote $.Values.external.host }}}
            - {name: EXTERNAL_PORT, value: {{ quote $ports.first }}}
            - {name: EXTERNAL_PORT_STEP, value: {{ quote $ports.step }}}
            {{- end }}
            {{- range $.Values.extraEnv }}
            - {{ toJson . }}
            {{- end }}
          ports:
            - {name: metrics, containerPort: 9404}
            {{- if $set.votersBelow }}
            - {name: controller, containerPort: 9093}
            {{- end }}
            {{- if $isBroker }}
            - {name: kafka, containerPort: 9092}
            - {name: internal, containerPort: 9094}
            {{- if $.Values.external.enabled }}
            - {name: external, containerPort: 9095}
            {{- end }}
            {{- range $service, $port := include "ottla.httpPorts" $ | fromYaml }}
            - {name: {{ $service }}, containerPort: {{ $port }}}
            {{- end }}
            {{- end }}
          startupProbe:
            httpGet: {path: /health/live, port: metrics}
            periodSeconds: 2
            timeoutSeconds: 2
            failureThreshold: 450
          livenessProbe:
            httpGet: {path: /health/live, port: metrics}
            periodSeconds: 10
            timeoutSeconds: 10
            failureThreshold: 6
          # A rolling update stops the next pod as soon as this one is ready.
          readinessProbe:
            httpGet: {path: /health/caught-up, port: metrics}
            periodSeconds: 2
            timeoutSeconds: 5
          resources: {{ toJson $set.resources }}
          volumeMounts:
            - {name: data, mountPath: /var/lib/kafka/data}
            {{- include "ottla.mounts" $ | nindent 12 }}
            {{- range $.Values.extraVolumeMounts }}
            - {{ toJson . }}
            {{- end }}
      volumes:
        {{- include "ottla.volumes" (list $ false) | nindent 8 }}
        {{- range $.Values.extraVolumes }}
        - {{ toJson . }}
        {{- end }}
  volumeClaimTemplates:
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata: {name: data}
      spec:
        accessModes: [ReadWriteOnce]
        {{- with $.Values.persistence.storageClass }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources:
          requests: {storage: {{ $set.volumeSize }}}
---
apiVersion: v1
kind: Service
metadata: {{- include "ottla.metadata" (list $ (print $set.suffix "-headless")) | nindent 2 }}
spec:
  clusterIP: None
  # Nodes must find each other to become ready.
  publishNotReadyAddresses: true
  selector: {{ toJson $selector }}
  ports:
    - {name: tcp-controller, port: 9093}
    {{- if $isBroker }}
    - {name: tcp-kafka, port: 9092}
    - {name: tcp-internal, port: 9094}
    {{- end }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {{- include "ottla.metadata" (list $ $set.suffix) | nindent 2 }}
spec:
  maxUnavailable: 1
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector:
    matchLabels: {{ toJson $selector }}
{{- end }}
