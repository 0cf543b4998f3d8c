{{- $name := include "milena.name" . }}
{{- $values := .Values }}
{{- $sets := list (dict "role" "broker" "name" $name "size" $values) }}
{{- if $values.controllers.replicas }}
{{- $sets = append $sets (dict "role" "controller" "name" (printf "%s-controller" $name) "size" $values.controllers) }}
{{- end }}
{{- /*
The scripts and the settings are part of the pod template, so that they change with it or not at all.
From a ConfigMap, a pod that restarts would read those of a release that its StatefulSet has rejected.
They are not annotations, which log shippers append to every line.
*/}}
{{- range $set := $sets }}
{{- $roleSelector := include "milena.selector" $ | fromYaml }}
{{- $_ := set $roleSelector "app.kubernetes.io/component" $set.role }}
{{- /* A selector cannot change, so the API server rejects another layout. */}}
{{- $selector := merge (dict "milena/layout" (include "milena.layout" $)) $roleSelector }}
{{- $isBroker := eq $set.role "broker" }}
{{- $hasRegistry := and $isBroker ($values.schemaRegistry).enabled }}
{{- $scheme := ternary "HTTP" "HTTPS" (empty $values.tls.secretName) }}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $set.name }}
  labels: {{- include "milena.labels" $ | nindent 4 }}
spec:
  replicas: {{ $set.size.replicas }}
  serviceName: {{ $name }}-nodes
  # One voter of three never becomes ready alone.
  podManagementPolicy: Parallel
  updateStrategy: {type: {{ $values.upgrade.strategy }}}
  selector:
    matchLabels: {{ toJson $selector }}
  template:
    metadata:
      labels: {{ merge (dict) $selector $values.podLabels | toJson }}
      {{- with $values.podAnnotations }}
      annotations: {{ toJson . }}
      {{- end }}
    spec:
      {{- include "milena.podSettings" $ | nindent 6 }}
      {{- with $values.serviceAccountName }}
      serviceAccountName: {{ quote . }}
      {{- end }}
      terminationGracePeriodSeconds: {{ int $values.terminationGracePeriodSeconds }}
      {{- /* Not a second soft spread constraint: machines without a zone label would disable both. */}}
      {{- $term := dict "topologyKey" "kubernetes.io/hostname" "labelSelector" (dict "matchLabels" $selector) }}
      {{- $apart := dict "preferredDuringSchedulingIgnoredDuringExecution" (list (dict "weight" 100 "podAffinityTerm" $term)) }}
      affinity: {{ merge ($values.affinity | default dict | deepCopy) (dict "podAntiAffinity" $apart) | toJson }}
      topologySpreadConstraints:
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: {{ ternary "DoNotSchedule" "ScheduleAnyway" $values.racks.fromZone }}
          labelSelector: {matchLabels: {{ toJson $selector }}}
        {{- if not $values.shareMachines }}
        - topologyKey: kubernetes.io/hostname
          maxSkew: 1
          whenUnsatisfiable: DoNotSchedule
          # Otherwise a tainted machine, such as the control plane, would count as an empty one.
          nodeTaintsPolicy: Honor
          labelSelector: {matchLabels: {{ toJson $selector }}}
        {{- end }}
      containers:
        - name: milena
          {{- include "milena.containerSettings" $ | nindent 10 }}
          command:
            - /bin/bash
            - -c
            - |
              {{- include "milena.script" (list $ "restore" "start") | nindent 14 }}
          env:
            {{- include "milena.env" $ | nindent 12 }}
            - name: NODE_SETTINGS
              {{- /* The kubelet would expand $(NAME), and reduces $$ to $. */}}
              value: |
                {{- include "milena.settings" $ | trim | replace "$" "$$" | nindent 16 }}
            - {name: POD_NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
            - {name: FIRST_NODE_ID, value: {{ ternary "0" "9000" $isBroker | quote }}}
            - name: ROLE
              value: {{ ternary "combined" $set.role (empty $values.controllers.replicas) }}
            - {name: READY_BROKERS, value: "{{ $name }}-ready.{{ include "milena.domain" $ }}"}
            - {name: GRACE_SECONDS, value: "{{ int $values.terminationGracePeriodSeconds }}"}
            {{- if and $isBroker $values.racks.fromZone }}
            - name: ZONE
              valueFrom: {fieldRef: {fieldPath: "metadata.labels['topology.kubernetes.io/zone']"}}
            {{- end }}
            {{- if and $isBroker $values.external.type }}
            - {name: EXTERNAL_HOST, value: {{ quote $values.external.host }}}
            {{- if eq $values.external.type "NodePort" }}
            - {name: FIRST_NODE_PORT, value: "{{ int $values.external.firstNodePort }}"}
            {{- end }}
            {{- end }}
            {{- if $hasRegistry }}
            - {name: KAFKA_MILENA_SCHEMA_REGISTRY_LISTENERS, value: "{{ lower $scheme }}://:8081"}
            {{- end }}
            {{- with ($values.restore).clusterId }}
            - {name: RESTORE_CLUSTER_ID, value: {{ quote . }}}
            - {name: RESTORE_URL, value: {{ include "milena.tierUrl" $ | quote }}}
            {{- end }}
            {{- with ($values.restore).undatedOffsets }}
            - {name: RESTORE_UNDATED_OFFSETS, value: {{ quote . }}}
            {{- end }}
            {{- range $values.extraEnv }}
            - {{ toJson . }}
            {{- end }}
          {{- with $values.tieredStorage.credentialsSecret }}
          envFrom: [{secretRef: {name: {{ quote . }}}}]
          {{- end }}
          ports:
            - {name: http, containerPort: 9644}
            {{- if $isBroker }}
            - {name: internal, containerPort: 9091}
            - {name: kafka, containerPort: 9092}
            {{- end }}
            {{- if not (and $isBroker $values.controllers.replicas) }}
            - {name: controller, containerPort: 9093}
            {{- end }}
            {{- if and $isBroker $values.external.type }}
            - {name: external, containerPort: 9094}
            {{- end }}
            {{- if $hasRegistry }}
            - {name: registry, containerPort: 8081}
            {{- end }}
          {{- if ($values.restore).clusterId }}
          # No node runs while a pod restores the cluster or waits for that.
          startupProbe:
            httpGet: {path: /healthz, port: http, scheme: {{ $scheme }}}
            periodSeconds: 2
            timeoutSeconds: 2
            failureThreshold: 1800
          {{- end }}
          livenessProbe:
            httpGet: {path: /healthz, port: http, scheme: {{ $scheme }}}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 12
            # The cluster gains nothing from waiting for a node that hangs.
            terminationGracePeriodSeconds: 30
          readinessProbe:
            httpGet: {path: /readyz/in-sync, port: http, scheme: {{ $scheme }}}
            periodSeconds: 2
            timeoutSeconds: 2
            failureThreshold: 3
          lifecycle:
            preStop:
              exec:
                command:
                  - /bin/bash
                  - -c
                  - |
                    {{- include "milena.script" (list $ "stop") | nindent 20 }}
          resources: {{ toJson $set.size.resources }}
          volumeMounts:
            {{- include "milena.volumeMounts" $ | nindent 12 }}
            - {name: data, mountPath: /var/lib/kafka/data}
            {{- if $values.tieredStorage.caSecret }}
            - {name: store-ca, mountPath: /etc/milena/store, readOnly: true}
            {{- end }}
            {{- range $values.extraVolumeMounts }}
            - {{ toJson . }}
            {{- end }}
      volumes:
        {{- include "milena.volumes" (list $values false) | nindent 8 }}
        {{- with $values.tieredStorage.caSecret }}
        - {name: store-ca, secret: {secretName: {{ quote . }}, items: [{key: ca.crt, path: ca.crt}]}}
        {{- end }}
        {{- range $values.extraVolumes }}
        - {{ toJson . }}
        {{- end }}
  # This cannot change, so it has no label with a version.
  volumeClaimTemplates:
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata: {name: data}
      spec:
        accessModes: [ReadWriteOnce]
        {{- with $set.size.storage.className }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources: {requests: {storage: {{ $set.size.storage.size }}}}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ $set.name }}
  labels: {{- include "milena.labels" $ | nindent 4 }}
spec:
  maxUnavailable: 1
  # A broken pod must not block the drain of its machine. Its preStop hook still runs.
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector:
    matchLabels: {{ toJson $roleSelector }}
{{- end }}
