/// The messages with hand-written codecs, the methods and the errors, which clients need without the generated ones.
@_exported import EtcdMessages
