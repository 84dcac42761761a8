#include "CEtcdResolver.h"
