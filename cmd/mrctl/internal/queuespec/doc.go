// Package queuespec has the rules for defining a queue that "mrctl queue" and "mrctl apply" share: the
// settings with short names, their defaults, and the preparation of a dead-letter topic.
package queuespec
