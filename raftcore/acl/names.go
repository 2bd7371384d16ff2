package acl

import "strings"

// Operation is what somebody wants to do with a resource, by its number in Kafka's protocol.
type Operation uint8

// The operations. Those on transactions and delegation tokens are not here: there are none.
const (
	All             Operation = 2
	Read            Operation = 3
	Write           Operation = 4
	Create          Operation = 5
	Delete          Operation = 6
	Alter           Operation = 7
	Describe        Operation = 8
	ClusterAction   Operation = 9
	DescribeConfigs Operation = 10
	AlterConfigs    Operation = 11
	IdempotentWrite Operation = 12
)

// Kind is what a resource is, by its number in Kafka's protocol.
type Kind uint8

// The kinds of resources.
const (
	Topic   Kind = 2
	Group   Kind = 3 // of consumers
	Cluster Kind = 4
)

// ClusterName is the name of the one resource of kind Cluster.
const ClusterName = "kafka-cluster"

// Everything as the name in a pattern matches every resource of its kind; Everybody is the principal of rules that are for all.
const (
	Everything = "*"
	Everybody  = "User:*"
	AnyHost    = "*"
)

var operationNames = map[Operation]string{
	All: "all", Read: "read", Write: "write", Create: "create", Delete: "delete", Alter: "alter", Describe: "describe", ClusterAction: "cluster-action",
	DescribeConfigs: "describe-configs", AlterConfigs: "alter-configs", IdempotentWrite: "idempotent-write",
}

var kindNames = map[Kind]string{Topic: "topic", Group: "group", Cluster: "cluster"}

// String is the operation's name as people type it; empty for a number that is none.
func (o Operation) String() string { return operationNames[o] }

// String is the kind's name as people type it; empty for a number that is none.
func (k Kind) String() string { return kindNames[k] }

// OperationNamed finds an operation by its name: Kafka's tools write DescribeConfigs and DESCRIBE_CONFIGS.
func OperationNamed(name string) (Operation, bool) { return named(operationNames, name) }

// KindNamed finds a kind by its name.
func KindNamed(name string) (Kind, bool) { return named(kindNames, name) }

func named[T Operation | Kind](names map[T]string, name string) (T, bool) {
	for n, known := range names { // in any order: each has another name
		if plain(known) == plain(name) {
			return n, true
		}
	}
	return 0, false
}

func plain(name string) string {
	return strings.NewReplacer("-", "", "_", "").Replace(strings.ToLower(name))
}

// operationsOn says which operations there are on each kind of resource. A rule about another one would never be asked for.
var operationsOn = map[Kind][]Operation{
	Topic:   {All, Read, Write, Create, Delete, Alter, Describe, DescribeConfigs, AlterConfigs},
	Group:   {All, Read, Delete, Describe},
	Cluster: {All, Create, Alter, Describe, ClusterAction, DescribeConfigs, AlterConfigs, IdempotentWrite},
}

// Operations are those that there are on a kind of resource, by number.
func (k Kind) Operations() []Operation { return operationsOn[k] }

// implying are the operations that include another one: who may write to a topic may know that there is one.
var implying = map[Operation][]Operation{
	Describe:        {Read, Write, Delete, Alter},
	DescribeConfigs: {AlterConfigs},
}
