// Package franzgo pins the franz-go client. `make test-kafka` builds the client's own test suite
// from this module.
package franzgo

import _ "github.com/twmb/franz-go/pkg/kgo"
