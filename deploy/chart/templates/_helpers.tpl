{{- define "etcd.selector" -}}
app.kubernetes.io/name: swift-etcd
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{- define "etcd.labels" -}}
{{ include "etcd.selector" . }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
{{- end }}

{{/* What follows a pod's name in its host name. */}}
{{- define "etcd.domain" -}}
{{ .Release.Name }}-members.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end }}

{{- define "etcd.endpoints" -}}
{{- $endpoints := list }}
{{- range until (int .Values.members) }}
{{- $endpoints = append $endpoints (printf "https://%s-%d.%s:2379" $.Release.Name . (include "etcd.domain" $)) }}
{{- end }}
{{- join "," $endpoints }}
{{- end }}

{{/* The variables of the server and of etcdctl, as JSON. */}}
{{- define "etcd.variables" -}}
{{- $host := printf "$(ETCD_NAME).%s" (include "etcd.domain" .) }}
{{- $variables := dict
  "ETCD_DATA_DIR" "/var/lib/etcd/data"
  "ETCD_LISTEN_CLIENT_URLS" "https://0.0.0.0:2379"
  "ETCD_LISTEN_PEER_URLS" "https://0.0.0.0:2380"
  "ETCD_LISTEN_METRICS_URLS" "http://0.0.0.0:2381"
  "ETCD_ADVERTISE_CLIENT_URLS" (printf "https://%s:2379" $host)
  "ETCD_INITIAL_ADVERTISE_PEER_URLS" (printf "https://%s:2380" $host)
  "ETCD_CERT_FILE" "/etc/etcd/server/tls.crt"
  "ETCD_KEY_FILE" "/etc/etcd/server/tls.key"
  "ETCD_TRUSTED_CA_FILE" "/etc/etcd/server/ca.crt"
  "ETCD_CLIENT_CERT_AUTH" "true"
  "ETCD_PEER_CERT_FILE" "/etc/etcd/peer/tls.crt"
  "ETCD_PEER_KEY_FILE" "/etc/etcd/peer/tls.key"
  "ETCD_PEER_TRUSTED_CA_FILE" "/etc/etcd/peer/ca.crt"
  "ETCD_PEER_CLIENT_CERT_AUTH" "true"
  "ETCD_QUOTA_BACKEND_BYTES" (toJson .Values.quotaBytes)
  "ETCD_AUTOPILOT" "true"
  "ETCD_AUTOPILOT_PROMOTE" "true"
  "ETCDCTL_CERT" "/etc/etcd/client/tls.crt"
  "ETCDCTL_KEY" "/etc/etcd/client/tls.key"
  "ETCDCTL_CACERT" "/etc/etcd/client/ca.crt" }}
{{- with .Values.autopilot.retention }}{{ $_ := set $variables "ETCD_AUTOPILOT_RETENTION" . }}{{ end }}
{{- with .Values.backup.url }}{{ $_ := set $variables "ETCD_BACKUP_URL" . }}{{ end }}
{{- if .Values.backup.keySecret }}{{ $_ := set $variables "ETCD_BACKUP_KEY_FILE" "/etc/etcd/backup/key" }}{{ end }}
{{- range $name, $value := .Values.env }}
{{- if or (hasKey $variables $name) (has $name (list "ETCD_NAME" "ETCDCTL_ENDPOINTS")) (hasPrefix "ETCD_INITIAL_CLUSTER" $name) }}
{{- fail (printf "env: the chart sets %s itself" $name) }}
{{- end }}
{{- if has $name (list "ETCD_FORCE_NEW_CLUSTER" "ETCD_WAL_DIR") }}
{{- fail (printf "env: with %s, members would lose their cluster at a restart" $name) }}
{{- end }}
{{- $_ := set $variables $name (kindIs "string" $value | ternary $value (toJson $value)) }}
{{- end }}
{{- toJson $variables }}
{{- end }}
