import EtcdClient

let etcd = try Etcd("http://127.0.0.1:2379")
