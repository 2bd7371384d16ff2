// Package jsonshape describes the JSON values that the records of a schema can have. The schema formats
// build a Shape, and a filter checks its field names and constants against it.
package jsonshape
