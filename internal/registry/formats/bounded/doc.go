// Package bounded holds the code that the schema languages share: reading JSON, tracking a
// comparison and writing a decoded record, each within fixed limits.
package bounded
