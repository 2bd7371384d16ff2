package api

import "github.com/multiraftd/multiraftd/router/broker"

// Awaited is an argument of the deprecated method Await of [Direct].
type Awaited = broker.Awaited
