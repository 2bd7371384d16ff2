// Command survival drives franz-go or sarama for `make test-survival`.
//
//	survival franz-go|sarama SEEDS
//
// test/kafka/survival/doc.go describes the protocol on standard input and output.
package main
