// Package recordjson defines the JSON representation of a record, shared by all tools that print
// records.
package recordjson
