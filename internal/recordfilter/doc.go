// Package recordfilter selects records with a condition in the syntax of jq, such as
//
//	.value.status == "PAID" and .headers.region == "eu"
//
// The console and mrctl share it. It accepts only the part of jq that tests values and builds none, so a
// filter's memory is bounded by the record's size.
package recordfilter
