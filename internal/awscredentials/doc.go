// Package awscredentials finds and renews AWS credentials, for object stores and for Amazon MSK.
//
// [Static] reads access keys or a credentials file, and sends no request. [OpenRole] and
// [Role.Assume] obtain temporary credentials from a service. [OpenDefault] chooses among these
// sources in the order of the AWS SDK for Java.
//
// The package does not read ~/.aws/config, so it supports neither SSO nor credential_process.
package awscredentials
