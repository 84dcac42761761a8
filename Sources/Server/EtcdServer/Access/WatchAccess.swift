import EtcdAPI
import EtcdAuth
import EtcdMemberCore

/// Lets the services name it without importing `EtcdMemberCore`, like the guards in this folder.
typealias WatchAccess = EtcdMemberCore.WatchAccess

extension Authority.Holder: WatchHolder {
    func caller(in state: AuthState) throws(EtcdError) -> Caller { try Authority.caller(self, in: state) }
}
