internal import EtcdMessages

extension Etcd {
    /// A comparison that decides which branch of a transaction runs.
    ///
    ///     .value("state") == "idle"
    ///     .version("runs") < 10
    ///     .exists("owner")
    public struct Condition: Sendable {
        let target: Compare.Target
        let result: Compare.Result
        let operand: Compare.Operand
        let keys: KeyRange

        /// The key exists.
        public static func exists(_ key: some BytesConvertible) -> Condition { .version(key) > 0 }

        /// The key does not exist.
        public static func missing(_ key: some BytesConvertible) -> Condition { .createRevision(key) == 0 }

        /// The key is as it was when `pair` was read.
        public static func unchanged(_ pair: KeyValue) -> Condition { .modRevision(pair.key) == pair.modRevision }

        func request(in keyspace: Namespace) -> Compare {
            let keys = keyspace.full(keys)
            return Compare(
                key: keys.start.array, target: target, result: result, operand: operand, rangeEnd: keys.end.array)
        }
    }
}

extension Etcd {
    /// The value of a key, or of all keys of a range, in a ``Condition``.
    public struct ComparedValue: Sendable {
        let keys: KeyRange

        /// The value of `key`. For a missing key, every comparison is false.
        public static func value(_ key: some BytesConvertible) -> ComparedValue { ComparedValue(keys: .key(key)) }

        /// The value of each of `keys`.
        public static func value(ofAll keys: KeyRange) -> ComparedValue { ComparedValue(keys: keys) }

        public static func == (one: ComparedValue, value: some BytesConvertible) -> Condition {
            one.compared(.equal, value)
        }
        public static func != (one: ComparedValue, value: some BytesConvertible) -> Condition {
            one.compared(.notEqual, value)
        }
        public static func < (one: ComparedValue, value: some BytesConvertible) -> Condition {
            one.compared(.less, value)
        }
        public static func > (one: ComparedValue, value: some BytesConvertible) -> Condition {
            one.compared(.greater, value)
        }

        private func compared(_ result: Compare.Result, _ value: some BytesConvertible) -> Condition {
            Condition(target: .value, result: result, operand: .value(value.etcdBytes), keys: keys)
        }
    }
}

extension Etcd {
    /// The version or a revision of a key, or of all keys of a range, in a ``Condition``. It is 0 for a missing key.
    public struct ComparedNumber: Sendable {
        let target: Compare.Target
        let keys: KeyRange

        /// The version of `key`: the number of writes since its creation.
        public static func version(_ key: some BytesConvertible) -> ComparedNumber { .version(ofAll: .key(key)) }
        /// The revision at which `key` was created.
        public static func createRevision(_ key: some BytesConvertible) -> ComparedNumber {
            .createRevision(ofAll: .key(key))
        }
        /// The revision of the last change of `key`.
        public static func modRevision(_ key: some BytesConvertible) -> ComparedNumber {
            .modRevision(ofAll: .key(key))
        }
        /// The version of each of `keys`.
        public static func version(ofAll keys: KeyRange) -> ComparedNumber {
            ComparedNumber(target: .version, keys: keys)
        }
        /// The revision at which each of `keys` was created.
        public static func createRevision(ofAll keys: KeyRange) -> ComparedNumber {
            ComparedNumber(target: .createRevision, keys: keys)
        }
        /// The revision of the last change of each of `keys`.
        public static func modRevision(ofAll keys: KeyRange) -> ComparedNumber {
            ComparedNumber(target: .modRevision, keys: keys)
        }

        public static func == (one: ComparedNumber, number: Int) -> Condition { one.compared(.equal, number) }
        public static func != (one: ComparedNumber, number: Int) -> Condition { one.compared(.notEqual, number) }
        public static func < (one: ComparedNumber, number: Int) -> Condition { one.compared(.less, number) }
        public static func > (one: ComparedNumber, number: Int) -> Condition { one.compared(.greater, number) }

        private func compared(_ result: Compare.Result, _ number: Int) -> Condition {
            let number = Int64(number)
            let operand: Compare.Operand =
                switch target {
                case .createRevision: .createRevision(number)
                case .modRevision: .modRevision(number)
                default: .version(number)
                }
            return Condition(target: target, result: result, operand: operand, keys: keys)
        }
    }
}

extension Etcd {
    /// The lease of a key in a ``Condition``.
    public struct ComparedLease: Sendable {
        let keys: KeyRange

        /// The lease that `key` is attached to.
        public static func lease(_ key: some BytesConvertible) -> ComparedLease { ComparedLease(keys: .key(key)) }

        public static func == (one: ComparedLease, lease: LeaseID?) -> Condition { one.compared(.equal, lease) }
        public static func != (one: ComparedLease, lease: LeaseID?) -> Condition { one.compared(.notEqual, lease) }

        private func compared(_ result: Compare.Result, _ lease: LeaseID?) -> Condition {
            Condition(target: .lease, result: result, operand: .lease(lease?.rawValue ?? 0), keys: keys)
        }
    }
}
