// Package bounded holds the code that the schema languages share: reading the JSON of a schema or
// a record, tracking a comparison and writing a decoded record, each within fixed limits.
package bounded
