# The name and tag under which the nodes find the image. Required.
image: ""
imagePullPolicy: IfNotPresent
imagePullSecrets: []

# 3 or 5. A cluster of three grows to five by an upgrade.
members: 3

# Begin a new, empty cluster when all members have empty volumes. With false they wait for a restore instead.
bootstrap: true

storage:
  # Leave room for three times the quota: the database, the copy of a defragmentation or backup, and the log.
  size: 8Gi
  # The cluster's default if empty.
  className: ""
quotaBytes: 2147483648

tls:
  # With true, the chart makes two CAs and certificates for ten years, and forgets the CAs' keys. It finds them again only if
  # Helm can read the cluster, so with `helm template` or Argo CD, set false and provide three secrets with tls.crt, tls.key and ca.crt:
  #   NAME-peer    of a CA of its own, for servers and clients, with every POD.NAME-members.NAMESPACE.svc.DOMAIN
  #   NAME-server  of the client CA, with those names, NAME.NAMESPACE.svc, localhost and 127.0.0.1
  #   NAME-client  of the client CA; pods use it to rejoin, so with authentication its common name is a user with the role root
  generate: true

autopilot:
  # The history that is never compacted for the quota's sake, such as 5m.
  retention: ""

backup:
  # s3://bucket/prefix, or file:///backup/etcd with a claim. No backup if empty.
  url: ""
  # An existing claim that all members can write (ReadWriteMany). It is mounted at /backup.
  claim: ""
  # A secret with variables such as AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY and AWS_ENDPOINT_URL.
  credentialsSecret: ""
  # A secret whose entry `key` is a file from age-keygen, to encrypt with.
  keySecret: ""

# More of the server's flags, as variables: {ETCD_LOG_LEVEL: debug}
env: {}

clusterDomain: cluster.local
# An existing service account, for a role that may write the backup.
serviceAccountName: ""
resources:
  requests: {cpu: 100m, memory: 256Mi}
# Members never share a value of this node label. Empty lets them, for a trial on one node.
spreadBy: kubernetes.io/hostname
nodeSelector: {}
tolerations: []
priorityClassName: ""
podAnnotations: {}
