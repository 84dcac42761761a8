{{- if .Values.tls.generate }}
{{- $name := .Release.Name }}
{{- $days := 3650 }}
{{- /* All five, so that the cluster can grow. Unlike a wildcard, they do not depend on reverse lookups. */}}
{{- $members := list }}
{{- range until 5 }}
{{- $members = append $members (printf "%s-%d.%s" $name . (include "etcd.domain" $)) }}
{{- end }}
{{- $service := printf "%s.%s" $name .Release.Namespace }}
{{- $server := concat $members (list "localhost" $name $service (printf "%s.svc" $service) (printf "%s.svc.%s" $service .Values.clusterDomain)) }}
{{- $certificates := dict
  "peer" (dict "commonName" "peer" "hosts" $members)
  "server" (dict "commonName" "server" "hosts" $server "addresses" (list "127.0.0.1"))
  "client" (dict "commonName" "root" "hosts" list) }}
{{- /* Two CAs, or a client could pose as a member. What one has signed is kept or renewed together. */}}
{{- range $kinds := list (list "peer") (list "client" "server") }}
{{- $data := dict }}
{{- range $kinds }}
{{- with lookup "v1" "Secret" $.Release.Namespace (printf "%s-%s" $name .) }}
{{- $_ := set $data (trimPrefix (printf "%s-" $name) .metadata.name) .data }}
{{- end }}
{{- end }}
{{- if lt (len $data) (len $kinds) }}
{{- $ca := genCA (printf "%s %s CA" $name (first $kinds)) $days }}
{{- range $kinds }}
{{- $wanted := get $certificates . }}
{{- $made := genSignedCert $wanted.commonName ($wanted.addresses | default list) $wanted.hosts $days $ca }}
{{- $_ := set $data . (dict "tls.crt" (b64enc $made.Cert) "tls.key" (b64enc $made.Key) "ca.crt" (b64enc $ca.Cert)) }}
{{- end }}
{{- end }}
{{- range $kinds }}
---
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}-{{ . }}
  labels: {{- include "etcd.labels" $ | nindent 4 }}
type: kubernetes.io/tls
data: {{ get $data . | toJson }}
{{- end }}
{{- end }}
{{- end }}
