package s3

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/encrypt"

	"github.com/multiraftd/multiraftd/internal/objstore"
)

// Swap replaces a file only if its current content equals the parameter old. It implements
// backup.Swapper with a conditional write. If the object store does not implement conditional
// writes, Swap writes unconditionally.
//
// If the response to a write is lost, the repeated write fails its condition. The content may
// therefore have been stored even if the error is objstore.ErrChanged.
func (b *Bucket) Swap(ctx context.Context, name string, old, content []byte) error {
	err := b.retrier.Do(ctx, func() error {
		if old != nil {
			return b.replaceIfUnchanged(ctx, name, old, content)
		}

		options := b.uploadOptions(0) // the file is soon replaced, so it keeps the default storage class
		options.SetMatchETagExcept("*")
		return b.putOnce(ctx, name, content, options)
	})

	switch statusOf(err) {
	case http.StatusPreconditionFailed, http.StatusConflict:
		return objstore.ErrChanged
	case http.StatusNotImplemented:
		return b.Put(ctx, name, bytes.NewReader(content))
	}
	return b.wrapErrorWithAdvice(err)
}

// replaceIfUnchanged sends the ETag in quotes, as HTTP requires. Ceph RGW and DigitalOcean Spaces reject
// that, so it repeats the write without the quotes if the file has not changed. Both writes are
// conditional.
func (b *Bucket) replaceIfUnchanged(ctx context.Context, name string, old, content []byte) error {
	etag, err := b.etagIfContentMatches(ctx, name, old)
	if err != nil {
		return err
	}

	for _, quote := range []string{`"`, ""} {
		options := b.uploadOptions(0)
		options.ServerSideEncryption = ifMatchHeader{options.ServerSideEncryption, quote + etag + quote}
		err = b.putOnce(ctx, name, content, options)
		if statusOf(err) != http.StatusPreconditionFailed {
			return err
		}

		etag, err = b.etagIfContentMatches(ctx, name, old)
		if err != nil {
			return err
		}
	}

	return fmt.Errorf("the object store at %s rejects a conditional write (If-Match) although %s has not changed; "+
		"check any proxy in front of it", b.endpoint, name)
}

// ifMatchHeader adds an If-Match header to the headers for encryption. The minio client has no other
// option that sets the header verbatim before it signs the request.
type ifMatchHeader struct {
	encryption encrypt.ServerSide // nil for the bucket's default
	value      string
}

func (h ifMatchHeader) Type() encrypt.Type {
	if h.encryption == nil {
		return ""
	}
	return h.encryption.Type()
}

func (h ifMatchHeader) Marshal(header http.Header) {
	if h.encryption != nil {
		h.encryption.Marshal(header)
	}
	header.Set("If-Match", h.value)
}

// etagIfContentMatches returns the ETag, without quotes, of an object whose content equals want. If
// the content differs, it returns objstore.ErrChanged.
func (b *Bucket) etagIfContentMatches(ctx context.Context, name string, want []byte) (string, error) {
	body, info, _, err := b.s3Client.GetObject(ctx, b.bucketName, b.keyPrefix+name, minio.GetObjectOptions{})
	if err != nil {
		return "", err
	}

	got, err := io.ReadAll(io.LimitReader(body, int64(len(want))+1))
	if err = errors.Join(err, body.Close()); err == nil && !bytes.Equal(got, want) {
		err = objstore.ErrChanged
	}
	return info.ETag, err
}
