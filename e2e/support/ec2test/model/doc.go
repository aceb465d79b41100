// Package model validates requests to AWS services, and their responses, against AWS's published API models.
//
// The models are the api-2.json files in the module github.com/aws/aws-sdk-go. They define types, called shapes, with their members,
// required members, enumerations, bounds and names on the wire. Three protocols are supported: "ec2" (form requests and XML responses),
// "query" (the same, with a different encoding of lists) and "json". Any parameter, element or member that is not in the model is
// rejected.
package model
