// Package model validates exchanges with AWS services against the vendor's published API models.
//
// The models are the files api-2.json that the module github.com/aws/aws-sdk-go ships: shapes with members, types, required
// members, enumerations and bounds, and their names on the wire. Three protocols are known: "ec2" (form in, XML out), "query" (the
// same with other list rules) and "json" (both ways). Any parameter, element or member missing from the model is rejected.
package model
