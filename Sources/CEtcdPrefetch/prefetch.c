/* A target needs a source file. The function is in the header, so that its callers inline it. */
#include "CEtcdPrefetch.h"
