package acl

import "strings"

// Operation is an ACL operation, numbered as in the Kafka protocol.
type Operation uint8

// Supported operations. Delegation tokens and two-phase commit (KIP-939) are not supported, so
// their operations are omitted.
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

// Kind is a resource type, numbered as in the Kafka protocol.
type Kind uint8

// Supported resource types.
const (
	Topic           Kind = 2
	Group           Kind = 3 // a consumer group
	Cluster         Kind = 4
	TransactionalID Kind = 5
	// Subject is a subject of the schema registry. The Kafka protocol has no such type.
	Subject Kind = 100
)

// ClusterName is the name of the only resource of kind Cluster.
const ClusterName = "kafka-cluster"

// Wildcards that match any resource name, any principal and any host.
const (
	AnyName      = "*"
	AnyPrincipal = "User:*"
	AnyHost      = "*"
)

// AnonymousPrincipal is the principal of unauthenticated clients, as in Kafka. AnyPrincipal matches
// it too.
const AnonymousPrincipal = "User:ANONYMOUS"

// GroupPrefix starts the principal of a group of users, such as Group:payments.
const GroupPrefix = "Group:"

var operationNames = map[Operation]string{
	All:             "all",
	Read:            "read",
	Write:           "write",
	Create:          "create",
	Delete:          "delete",
	Alter:           "alter",
	Describe:        "describe",
	ClusterAction:   "cluster-action",
	DescribeConfigs: "describe-configs",
	AlterConfigs:    "alter-configs",
	IdempotentWrite: "idempotent-write",
}

var resourceTypeNames = map[Kind]string{
	Topic:           "topic",
	Group:           "group",
	Cluster:         "cluster",
	TransactionalID: "transactional-id",
	Subject:         "subject",
}

// String returns the operation's command-line name, or "" if it is unknown.
func (o Operation) String() string { return operationNames[o] }

// String returns the resource type's name on the command line, or "" if k is unknown.
func (k Kind) String() string { return resourceTypeNames[k] }

// ParseOperation looks up an operation by name. It ignores case, hyphens and underscores, because
// Kafka tools write both DescribeConfigs and DESCRIBE_CONFIGS.
func ParseOperation(name string) (Operation, bool) { return lookupByName(operationsByName, name) }

// ParseResourceType looks up a resource type by name, ignoring case.
func ParseResourceType(name string) (Kind, bool) { return lookupByName(resourceTypesByName, name) }

func lookupByName[T Operation | Kind](values map[string]T, name string) (T, bool) {
	value, ok := values[normalizeName(name)]
	return value, ok
}

var (
	separatorRemover    = strings.NewReplacer("-", "", "_", "")
	operationsByName    = indexByName(operationNames)
	resourceTypesByName = indexByName(resourceTypeNames)
)

func indexByName[T Operation | Kind](names map[T]string) map[string]T {
	values := map[string]T{}
	for value, name := range names { // order does not matter: names are unique
		values[normalizeName(name)] = value
	}
	return values
}

func normalizeName(name string) string { return separatorRemover.Replace(strings.ToLower(name)) }

// operationsByResourceType lists the valid operations for each resource type. An ACL for any other
// operation would never be checked.
var operationsByResourceType = map[Kind][]Operation{
	Topic:   {All, Read, Write, Create, Delete, Alter, Describe, DescribeConfigs, AlterConfigs},
	Group:   {All, Read, Delete, Describe, DescribeConfigs, AlterConfigs},
	Cluster: {All, Create, Alter, Describe, ClusterAction, DescribeConfigs, AlterConfigs, IdempotentWrite},

	TransactionalID: {All, Write, Describe},
	Subject:         {All, Read, Write, Delete, Describe, AlterConfigs},
}

// Operations returns the valid operations for k in numeric order.
func (k Kind) Operations() []Operation { return operationsByResourceType[k] }

// impliedByOperations maps an operation to the operations that imply it. For example, permission
// to write to a topic implies permission to describe it.
var impliedByOperations = map[Operation][]Operation{
	Describe:        {Read, Write, Delete, Alter},
	DescribeConfigs: {AlterConfigs},
}
