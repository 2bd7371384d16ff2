package units

import "errors"

var errTooLarge = errors.New("the value is too large")
