// The source `stub` of nsswitch.conf: HOST is 127.0.0.1, and the other way round.

#include <netdb.h>
#include <nss.h>
#include <string.h>

static char address[] = {127, 0, 0, 1};
static char *addresses[] = {address, NULL};

static enum nss_status respond(int is_known, struct hostent *entry, int *reason) {
    *entry = (struct hostent){HOST, addresses + 1, AF_INET, sizeof address, addresses};
    *reason = is_known ? 0 : HOST_NOT_FOUND;
    return is_known ? NSS_STATUS_SUCCESS : NSS_STATUS_NOTFOUND;
}

enum nss_status _nss_stub_gethostbyname2_r(
    const char *name, int family, struct hostent *entry, char *buffer, size_t size, int *error, int *reason) {
    return respond(family == AF_INET && strcmp(name, HOST) == 0, entry, reason);
}

enum nss_status _nss_stub_gethostbyaddr_r(
    const void *bytes, socklen_t length, int family, struct hostent *entry, char *buffer, size_t size, int *error, int *reason) {
    return respond(family == AF_INET && memcmp(bytes, address, sizeof address) == 0, entry, reason);
}
