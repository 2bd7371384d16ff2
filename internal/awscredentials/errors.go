package awscredentials

import "errors"

// ErrNotSet means that there are neither access keys nor a credentials file.
var ErrNotSet = errors.New("no AWS credentials file was found; create ~/.aws/credentials, " +
	"or set AWS_SHARED_CREDENTIALS_FILE")

var errProfileHasNoKeys = errors.New("must set aws_access_key_id and aws_secret_access_key")
