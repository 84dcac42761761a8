import CEtcdShims
import EtcdConfiguration
import EtcdFlags

/// The arguments that the process was started with.
package enum ProcessArguments {
    /// All arguments, the program's name first. Throws if they are not known or not UTF-8: a member that ignored a flag
    /// might run with another directory, or be open to everybody.
    package static func read() throws(InvalidConfiguration) -> [String] {
        guard var next = kernel_arguments() else {
            throw InvalidConfiguration("cannot read the arguments of this process")
        }
        var arguments: [String] = []
        while let bytes = next.pointee {
            guard let argument = String(validatingCString: bytes) else {
                throw InvalidConfiguration("argument \(arguments.count) is not UTF-8 text: \(String(cString: bytes))")
            }
            arguments.append(argument)
            next += 1
        }
        return arguments
    }
}
