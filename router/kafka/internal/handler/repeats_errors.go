package handler

import "fmt"

// ErrTooManyRepeats is returned by RepeatCounter.Add.
var ErrTooManyRepeats = fmt.Errorf("the request names the same consumer group or partition more than %d times",
	repeatsPerRequestMax)
