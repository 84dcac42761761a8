import CEtcdProfiler
import Glibc

/// The function that an address of this process lies in.
struct Symbol {
    /// As the linker has it; in brackets, the file of a function that has no symbol.
    var mangled = "[unknown]"

    /// As Swift's sources have it. pprof demangles the names of C++ itself.
    var name: String {
        guard let text = etcd_demangle(mangled) else { return mangled }
        defer { free(text) }
        return Self.withoutFileHashes(String(cString: text))
    }

    /// The runtime writes a private name as `(name in _HASH)`, with 32 digits that stand for its file.
    private static func withoutFileHashes(_ name: String) -> String {
        var kept: [UInt8] = []
        let mark = " in _".utf8
        for byte in name.utf8 {
            if byte == UInt8(ascii: ")"), kept.dropLast(32).suffix(mark.count).elementsEqual(mark),
                let opening = kept.lastIndex(of: UInt8(ascii: "(")), opening < kept.count - 32 - mark.count
            {
                kept.removeLast(32 + mark.count)
                kept.remove(at: opening)
            } else {
                kept.append(byte)
            }
        }
        return String(decoding: kept, as: UTF8.self)
    }

    /// The symbols of the ascending `addresses`.
    static func find(_ addresses: [UInt]) -> [Symbol] {
        var symbols = [Symbol](repeating: Symbol(), count: addresses.count)
        symbols.withUnsafeMutableBufferPointer { symbols in
            etcd_name_addresses(
                addresses, addresses.count,
                { context, index, name, isFile in
                    guard let context, let name else { return }
                    let text = String(cString: name)
                    context.assumingMemoryBound(to: Symbol.self)[index].mangled =
                        isFile ? "[\(text.split(separator: "/").last ?? "")]" : text
                }, symbols.baseAddress)
        }
        return symbols
    }
}
