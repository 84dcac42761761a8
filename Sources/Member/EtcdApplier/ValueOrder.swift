import Glibc

extension UnsafeRawBufferPointer {
    /// Negative if these bytes sort before `other`, and 0 if they are equal. Values are too long to compare byte by byte.
    func compared(with other: UnsafeRawBufferPointer) -> Int {
        guard let left = baseAddress, let right = other.baseAddress else { return count - other.count }
        let difference = memcmp(left, right, Swift.min(count, other.count))
        return difference != 0 ? Int(difference) : count - other.count
    }
}

extension Array {
    /// A stable sort that asks for each value once. The values must stay valid until it returns.
    mutating func sortByValue<Failure>(
        descending: Bool, _ value: (Element) throws(Failure) -> UnsafeRawBufferPointer
    ) throws(Failure) {
        var keyed: [(element: Element, value: UnsafeRawBufferPointer)] = []
        for element in self { keyed.append((element, try value(element))) }
        keyed.sort { $0.value.compared(with: $1.value) * (descending ? -1 : 1) < 0 }
        self = keyed.map { $0.element }
    }
}
