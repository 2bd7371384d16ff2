// Command franzgo produces and consumes orders with the Kafka client franz-go and a JSON Schema.
// "franzgo produce CUSTOMER ITEM" produces one order, and "franzgo consume" prints all orders.
package main
