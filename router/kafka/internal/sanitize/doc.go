// Package sanitize cleans up the fields of decoded Kafka requests. It replaces invalid UTF-8, and
// merges or limits repeated entries.
package sanitize
