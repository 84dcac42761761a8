/// One damage to a data directory.
struct DamageCase: CustomStringConvertible {
    enum Harm {
        case flippedBit(Int)
        /// Of the block of this size that the place is in. A stale one is what an earlier image has there.
        case zeroedBlock(Int), repeatedBlock(Int), staleBlock(Int, image: Int)
        /// From the place on, the file is what an earlier image has there: a new file in the blocks of its predecessor.
        case staleRest(image: Int)
        case cut
        case missing
        /// All files whose paths begin so are those of an earlier image.
        case staleCopy(image: Int)
    }

    var path: String
    var place = "all"
    var offset = 0
    var harm: Harm

    var description: String { "\(path), \(place), byte \(offset): \(harm)" }

    /// The bytes that it may change, where the file keeps its length.
    var extent: Range<Int>? {
        switch harm {
        case .flippedBit: offset..<offset + 1
        case .zeroedBlock(let size), .repeatedBlock(let size), .staleBlock(let size, _):
            offset / size * size..<(offset / size + 1) * size
        case .staleRest, .cut, .missing, .staleCopy: nil
        }
    }

    func apply(to sound: DirectoryImage, earlier: [DirectoryImage]) -> DirectoryImage {
        var image = sound
        var bytes = sound.files[path] ?? []
        let range = (extent ?? 0..<0).clamped(to: bytes.indices)
        func copy(from source: [UInt8], shift: Int = 0) {
            for place in range { bytes[place] = source.indices.contains(place + shift) ? source[place + shift] : 0 }
        }
        switch harm {
        case .flippedBit(let bit): bytes[offset] ^= 1 << bit
        case .zeroedBlock: copy(from: [])
        case .repeatedBlock(let size): copy(from: sound.files[path] ?? [], shift: range.lowerBound > 0 ? -size : size)
        case .staleBlock(_, let number): copy(from: earlier[number].files[path] ?? [])
        case .staleRest(let number): bytes[offset...] = (earlier[number].files[path] ?? []).dropFirst(offset)
        case .cut: bytes.removeLast(bytes.count - offset)
        case .missing:
            image.files = image.files.filter { !$0.key.hasPrefix(path) }
            return image
        case .staleCopy(let number):
            image.replace(path, from: earlier[number])
            return image
        }
        image.files[path] = bytes
        return image
    }

    /// Cases for every kind of place in every file of `image`; which place of a kind, `random` decides.
    static func all(in image: DirectoryImage, earlier: Int, _ random: inout SimulationRandom) -> [DamageCase] {
        var cases: [DamageCase] = []
        for path in image.files.keys.sorted() + ["data/member/wal/", "data/member/snap/"] {
            cases.append(DamageCase(path: path, harm: .missing))
            for number in [random.below(earlier), earlier - 1] {
                cases.append(DamageCase(path: path, harm: .staleCopy(image: number)))
            }
            if image.files[path] != nil { cases.append(DamageCase(path: path, harm: .cut)) }
            let kinds = Dictionary(grouping: places(in: path, of: image), by: \.kind)
            for (kind, places) in kinds.sorted(by: { $0.key < $1.key }) {
                let size = random.pick([512, DatabaseMap.pageSize])
                let others: [Harm] = [
                    .zeroedBlock(size), .repeatedBlock(size), .staleBlock(size, image: random.below(earlier)), .cut,
                ]
                // Most flips in a page's number lead out of the file, so these get more.
                let flips = kind == DatabaseMap.child || kind == DatabaseMap.listed ? 6 : 1
                for harm in (0..<flips).map({ _ in Harm.flippedBit(random.below(8)) }) + [random.pick(others)] {
                    let range = random.pick(places).range
                    let offset = range.lowerBound + random.below(range.count)
                    cases.append(DamageCase(path: path, place: kind, offset: offset, harm: harm))
                }
                guard path != DirectoryImage.database, !path.hasSuffix(".wal") else { continue }
                let offset = random.pick(places).range.lowerBound
                cases.append(DamageCase(path: path, place: kind, offset: offset, harm: .staleRest(image: earlier - 1)))
            }
        }
        return cases
    }

    private static func places(in path: String, of image: DirectoryImage) -> [FilePlace] {
        guard let bytes = image.files[path], !bytes.isEmpty else { return [] }
        if path == DirectoryImage.database { return DatabaseMap(bytes)?.places ?? [] }
        let segments = image.segments
        guard segments.contains(path) else {
            let quarters = (0..<4).map { bytes.count * $0 / 4..<bytes.count * ($0 + 1) / 4 }
            return zip(
                ["head", "first quarter", "second quarter", "third quarter", "last quarter", "end"],
                [0..<min(16, bytes.count)] + quarters + [max(0, bytes.count - 8)..<bytes.count]
            ).filter { !$1.isEmpty }.map { FilePlace(kind: $0, range: $1) }
        }
        guard [0, segments.count / 2, segments.count - 1].contains(where: { segments[$0] == path }) else { return [] }
        let records = SegmentMap(bytes).records
        return records.enumerated().flatMap { number, record in
            let which = number == 0 ? "first" : number == records.count - 1 ? "last" : "middle"
            return record.parts.map { FilePlace(kind: "\(which) record: \($0.kind)", range: $0.range) }
        }
    }
}
