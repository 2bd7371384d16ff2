// Package admin times the requests and commands of monitoring and provisioning tools at two sizes,
// ten times apart. It compares each with Apache Kafka or with a floor, which is a simpler way to do
// the same work, and records the slowest write of a steady producer meanwhile.
//
// A suite is a fixture with the cases that share it. To time a new request, add a case to the suite
// whose size its cost depends on. TestTableCoversAllRequests fails until each Kafka request and each
// RPC has a case or an entry in excuses.
//
// test/bench/README.md describes the method.
package admin
