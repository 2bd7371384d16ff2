package dial

import (
	"errors"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"google.golang.org/grpc/status"
)

// These patterns match the text that gRPC and package net add around the cause of a connection
// error.
var (
	grpcWrapperPattern = regexp.MustCompile(`^(?:last |latest )?(?:connection error: |balancer error: )*desc = (".*")$`)
	dialPrefixPattern  = regexp.MustCompile(
		`^(?:transport: )?(?:Error while dialing: )?(?:dial tcp(?: [^ ]+)?: )?(?:connect: )?`)
)

// ShortErrorCause returns a short description of why a call failed, such as "connection refused".
// It omits the address, which the caller already knows.
func ShortErrorCause(err error) string {
	var call interface{ GRPCStatus() *status.Status }
	if errors.As(err, &call) {
		return CauseFromGRPCMessage(call.GRPCStatus().Message())
	}
	return err.Error()
}

// CauseFromGRPCMessage extracts the cause from the message of a gRPC connection error. If a host
// name has several addresses, it joins their distinct causes with commas.
func CauseFromGRPCMessage(message string) string {
	quoted := grpcWrapperPattern.FindStringSubmatch(message)
	if quoted == nil {
		return message
	}

	inner, err := strconv.Unquote(quoted[1])
	if err != nil {
		return message
	}

	var causes []string
	for line := range strings.SplitSeq(inner, "\n") {
		if cause := dialPrefixPattern.ReplaceAllString(line, ""); !slices.Contains(causes, cause) {
			causes = append(causes, cause)
		}
	}
	return strings.Join(causes, ", ")
}
