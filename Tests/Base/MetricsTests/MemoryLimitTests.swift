import EtcdMetrics
import Testing

@Suite struct MemoryLimitTests {
    @Test(
        arguments: [
            (["0::/"], ["memory.max": "500"], 500),
            (["0::/"], ["memory.max": "max"], nil),
            (["0::/pod/a:b"], ["pod/memory.max": "700", "pod/a:b/memory.max": "600"], 600),
            (["0::/pod/etcd"], ["pod/memory.max": "700", "pod/etcd/memory.max": "max"], 700),
            (["5:cpu:/other", "4:memory:/docker/etcd", "0::/"], ["memory/memory.limit_in_bytes": "800"], 800),
            (["", "0:", "nonsense"], ["memory.max": "500"], nil),
        ] as [([String], [String: String], Int?)])
    func theLowestLimitAboveTheProcessCounts(cgroups: [String], files: [String: String], limit: Int?) {
        let found = MemoryLimit.ofCgroup { path in
            path == "/proc/self/cgroup" ? cgroups : files.filter { "/sys/fs/cgroup/" + $0.key == path }.map(\.value)
        }
        #expect(found == limit)
    }
}
