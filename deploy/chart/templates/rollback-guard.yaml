{{- /*
A rollback renders nothing, so the StatefulSet's check does not stop one that would leave five voters with three pods. A revision
of five owns this object, and one of three must be able to create it before a rollback. Helm's error shows its name.
*/}}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ .Release.Name }}-five-members-cannot-roll-back-to-three
  labels: {{- include "etcd.labels" . | nindent 4 }}
  {{- if eq (int .Values.members) 3 }}
  annotations:
    helm.sh/hook: pre-rollback
    helm.sh/hook-delete-policy: hook-succeeded
  {{- end }}
immutable: true
data:
  members: {{ int .Values.members | quote }}
