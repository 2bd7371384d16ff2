package azure

import (
	"bytes"
	"context"
	"io"
	"net/http"

	"github.com/Azure/azure-sdk-for-go/sdk/azcore/policy"
	"github.com/Azure/azure-sdk-for-go/sdk/azcore/streaming"

	"github.com/multiraftd/multiraftd/internal/objstore"
)

// reopenableBody is the body of an upload, of which each attempt can have its own reader.
type reopenableBody struct {
	io.ReadSeekCloser
	reopen func() io.ReadSeekCloser
}

// uploadBody reports its progress, so that a long upload does not reach a backup's inactivity timeout.
func uploadBody(ctx context.Context, data []byte) io.ReadSeekCloser {
	open := func() io.ReadSeekCloser {
		return streaming.NewRequestProgress(streaming.NopCloser(bytes.NewReader(data)),
			func(int64) { objstore.ReportProgress(ctx) })
	}
	return reopenableBody{open(), open}
}

// bodyPerAttempt gives each attempt of an upload its own reader. The SDK would rewind a shared one, which
// net/http may still be reading if the server has rejected the previous attempt early.
type bodyPerAttempt struct{}

// Do implements policy.Policy.
func (bodyPerAttempt) Do(req *policy.Request) (*http.Response, error) {
	if body, ok := req.Body().(reopenableBody); ok {
		req.Raw().Body = body.reopen()
		req.Raw().GetBody = func() (io.ReadCloser, error) { return body.reopen(), nil }
	}
	return req.Next()
}
