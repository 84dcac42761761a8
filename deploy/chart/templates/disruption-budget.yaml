apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ .Release.Name }}
  labels: {{- include "etcd.labels" . | nindent 4 }}
spec:
  # Five members then still bear a failure during maintenance. maxUnavailable would follow `kubectl scale`, which removes no voter.
  minAvailable: {{ sub (int .Values.members) 1 }}
  selector:
    matchLabels: {{- include "etcd.selector" . | nindent 6 }}
