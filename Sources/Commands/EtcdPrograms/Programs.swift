// This module builds `etcd`, `etcdctl` and `etcdutl` together. The package manager builds one product at a time, and a
// core would be idle while the server's last modules wait for each other.
