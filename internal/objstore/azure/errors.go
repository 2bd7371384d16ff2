package azure

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net/url"

	"github.com/Azure/azure-sdk-for-go/sdk/azcore"
	"github.com/Azure/azure-sdk-for-go/sdk/storage/azblob/bloberror"
)

// explain returns an error with the likely cause and its fix. The result matches fs.ErrNotExist only if
// the service has reported a missing blob, and never io.EOF. It omits the body of a response, which can
// quote a signature.
func (c *Container) explain(err error) error {
	switch {
	case err == nil, errors.Is(err, context.Canceled), errors.Is(err, context.DeadlineExceeded):
		return err
	case bloberror.HasCode(err, bloberror.BlobNotFound):
		return fmt.Errorf("%w in %s", fs.ErrNotExist, c)
	}

	if unreachable, ok := errors.AsType[*url.Error](err); ok {
		return fmt.Errorf("the object store at %s is unreachable: %v; check the account's name and --azure-endpoint",
			c.endpoint, unreachable.Err)
	}

	response, ok := errors.AsType[*azcore.ResponseError](err)
	if !ok {
		return fmt.Errorf("request to %s: %v", c.endpoint, err)
	}

	advice := c.adviceFor(bloberror.Code(response.ErrorCode))
	if renewalErr := c.clients.renewalError(); renewalErr != nil {
		advice += fmt.Sprintf("; the previous credentials were used, because --azure-credentials is unusable: %v",
			renewalErr)
	}
	return fmt.Errorf("%s (status %d %.80s from %s)", advice, response.StatusCode, response.ErrorCode, c.endpoint)
}

func (c *Container) adviceFor(code bloberror.Code) string {
	switch code {
	case bloberror.ContainerNotFound:
		return fmt.Sprintf("container %s does not exist; create it or choose another one", c.location.container)
	case bloberror.AuthenticationFailed, bloberror.InvalidAuthenticationInfo:
		return "the credentials were rejected; check the account key, the SAS token's expiry, and this machine's clock"
	case bloberror.AuthorizationFailure:
		return "access was denied; check the credentials and the storage account's network rules"
	case bloberror.AuthorizationPermissionMismatch, bloberror.AuthorizationResourceTypeMismatch:
		return "access was denied; a SAS token needs the permissions rwdl for the container, and an identity " +
			"needs the role Storage Blob Data Contributor"
	case "KeyBasedAuthenticationNotPermitted":
		return "the storage account does not accept keys; use --azure-workload-identity"
	case bloberror.BlobArchived, bloberror.BlobBeingRehydrated:
		return "the blob is archived; rehydrate it, and remove the lifecycle rule that archives blobs"
	case bloberror.MD5Mismatch:
		return "an upload was corrupted in transit; check the network and any proxy, and try again"
	}
	return "the object store returned an error"
}

// statusOf returns the HTTP status of an error, or 0 if there was no response.
func statusOf(err error) int {
	if response, ok := errors.AsType[*azcore.ResponseError](err); ok {
		return response.StatusCode
	}
	return 0
}
