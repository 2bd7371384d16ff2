package groups

import "errors"

var errNoCoordinatorResponse = errors.New("the group coordinator did not respond")
