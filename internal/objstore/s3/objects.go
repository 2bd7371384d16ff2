package s3

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"strings"

	"github.com/minio/minio-go/v7"

	"github.com/multiraftd/multiraftd/internal/objstore"
)

// PutObject uploads an object in one request, so that a failure leaves no parts behind. With
// ReadRange, ListPrefix, Remove and String, it implements objstore.Store.
func (b *Bucket) PutObject(ctx context.Context, name string, data []byte) error {
	return b.wrapErrorWithAdvice(b.retrier.Do(ctx, func() error {
		return b.putOnce(ctx, name, data, b.uploadOptions(int64(len(data))))
	}))
}

// ReadRange returns exactly length bytes of an object, from the given offset. The error matches
// [fs.ErrNotExist] only if the object does not exist, and [io.EOF] only if it is too short.
func (b *Bucket) ReadRange(ctx context.Context, name string, offset, length int64) ([]byte, error) {
	var options minio.GetObjectOptions
	if err := options.SetRange(offset, offset+length-1); err != nil {
		return nil, err
	}

	var body io.ReadCloser
	var info minio.ObjectInfo
	var header http.Header
	err := b.retrier.Do(ctx, func() (err error) {
		body, info, header, err = b.s3Client.GetObject(ctx, b.bucketName, b.keyPrefix+name, options)
		return err
	})
	if err != nil {
		return nil, b.rangeError(err)
	}

	var data []byte
	switch contentRange := header.Get("Content-Range"); {
	case contentRange == "" && offset > 0, contentRange != "" &&
		!strings.HasPrefix(contentRange, fmt.Sprintf("bytes %d-", offset)):
		err = fmt.Errorf("the object store at %s does not support range requests", b.endpoint)
	case info.Size >= 0 && info.Size < length:
		err = io.EOF
	default:
		data = make([]byte, length)
		if _, err = io.ReadFull(body, data); err != nil {
			err = fmt.Errorf("the download from %s was interrupted: %v", b.endpoint, err)
		}
	}
	return data, errors.Join(err, body.Close())
}

// rangeError lets only a response say that an object is missing or short, because a connection that
// closes early yields io.EOF too. minio-go reports any 404 response without an S3 error as NoSuchKey.
func (b *Bucket) rangeError(err error) error {
	switch response := minio.ToErrorResponse(err); {
	case response.StatusCode == http.StatusRequestedRangeNotSatisfiable:
		return io.EOF
	case response.Code == minio.NoSuchKey:
		return fmt.Errorf("%w: %w", fs.ErrNotExist, err)
	}
	return errors.New(b.wrapErrorWithAdvice(err).Error())
}

// ListPrefix calls each with the name of every object under a prefix, until each returns an error.
// It holds one page of the listing in memory.
func (b *Bucket) ListPrefix(ctx context.Context, prefix string, each func(name string) error) error {
	return b.listFiles(ctx, prefix, func(f objstore.File) error { return each(f.Name) })
}

// listFiles continues an interrupted listing after its last key.
func (b *Bucket) listFiles(ctx context.Context, prefix string, each func(objstore.File) error) error {
	options := minio.ListObjectsOptions{Prefix: b.keyPrefix + prefix, Recursive: true}
	var isDone bool
	var eachErr error

	listRest := func() error {
		resumedAfter := options.StartAfter
		for o := range b.s3Client.Client.ListObjectsIter(ctx, b.bucketName, options) {
			if o.Err != nil && options.StartAfter != resumedAfter && b.retrier.Timeout > 0 {
				return nil // the listing has advanced, so the timeout starts again
			}
			if o.Err != nil {
				return o.Err
			}

			options.StartAfter = o.Key
			if name, isFile := b.fileNameOf(o.Key); isFile {
				eachErr = each(objstore.File{Name: name, Modified: o.LastModified, Bytes: o.Size})
			}
			if eachErr != nil {
				break
			}
		}

		isDone = true
		return nil
	}

	for !isDone {
		if err := b.retrier.Do(ctx, listRest); err != nil {
			return b.wrapErrorWithAdvice(err)
		}
	}
	return cmp.Or(eachErr, ctx.Err())
}

// fileNameOf returns false for the directory entries that some object stores include in a listing.
func (b *Bucket) fileNameOf(key string) (name string, isFile bool) {
	name = strings.TrimPrefix(key, b.keyPrefix)
	return name, name != "" && !strings.HasSuffix(name, "/")
}
