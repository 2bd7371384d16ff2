package rpcs

import (
	"fmt"
	"slices"

	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"

	"github.com/multiraftd/multiraftd/router/reason"
)

// RPC is a row in the table of a service.
type RPC struct {
	Name string // the method name in the proto file
	// HandledBy names the field of broker.Broker whose method of the same name serves the RPC. If
	// it is empty, package router/grpcapi has a handwritten handler.
	HandledBy string
	// Requires lists the permissions that a caller needs, in the order in which they are checked.
	// An empty list denies every caller: use anyCaller for an RPC that needs no permission.
	Requires []Permission
	// Audit describes the request in the audit log. Only administrative RPCs set it.
	Audit Audit
	// Reasons lists the errors that the RPC can return, apart from those of authentication and of
	// the checks in Requires. A test in router/grpcapi must cause each of them.
	Reasons []reason.Reason

	// filterResponse, if set, removes from the response any resources that the caller may not
	// describe.
	filterResponse func(*Authorizer, any)
	method         protoreflect.MethodDescriptor // set by newService
}

const protoPackage = "multiraft.v1"

// All holds the rows of all services. Callers must not modify it.
var All = slices.Concat(
	logService, transactionService, consumerService, adminService, transactionAdminService, accessService,
	mirrorService, queueService)

var byFullMethod, byRequestName = indexRPCs()

// newService binds each row to its method of the named service.
func newService(name protoreflect.Name, rows []*RPC) []*RPC {
	service, err := protoregistry.GlobalFiles.FindDescriptorByName(protoreflect.FullName(protoPackage).Append(name))
	if err != nil {
		panic(fmt.Sprintf("rpcs: looking up service %s: %v", name, err))
	}

	for _, r := range rows {
		r.method = service.(protoreflect.ServiceDescriptor).Methods().ByName(protoreflect.Name(r.Name))
		if r.method == nil {
			panic(fmt.Sprintf("rpcs: the proto file of %s does not declare %s", name, r.Name))
		}
	}
	return rows
}

func indexRPCs() (map[string]*RPC, map[protoreflect.FullName]*RPC) {
	methods := map[string]*RPC{}
	requests := map[protoreflect.FullName]*RPC{}
	for _, r := range All {
		methods[r.FullMethod()] = r
		requests[r.RequestName()] = r
	}
	return methods, requests
}

// String returns the name that the manual uses, such as "LogService.Read".
func (r *RPC) String() string { return r.service() + "." + r.Name }

// FullMethod returns the name that gRPC uses, such as "/multiraft.v1.LogService/Read".
func (r *RPC) FullMethod() string { return "/" + protoPackage + "." + r.service() + "/" + r.Name }

// RequestName returns the name of the RPC's request message.
func (r *RPC) RequestName() protoreflect.FullName { return r.method.Input().FullName() }

func (r *RPC) service() string { return string(r.method.Parent().Name()) }

// leaderErrors lists the ways in which a request to the leader of a Raft group can fail.
var leaderErrors = []reason.Reason{
	reason.NotLeader, reason.NoLeader, reason.ReplicaFailed, reason.OutcomeUnknown, reason.Overloaded,
}

// nodeReasons returns the reasons with which a node can reject any call to its broker, and more.
func nodeReasons(more ...reason.Reason) []reason.Reason {
	return append([]reason.Reason{reason.WrongCluster, reason.Stopping}, more...)
}

// leaderReasons is like nodeReasons, for an RPC that can also fail with all leaderErrors.
func leaderReasons(more ...reason.Reason) []reason.Reason {
	return nodeReasons(slices.Concat(leaderErrors, more)...)
}
