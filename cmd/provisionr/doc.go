// Command provisionr is the command line, the server and the local provider's helper in one binary.
//
// On systems other than Linux, and with the build tag noserver, it is the command line alone. The build tag noclouds leaves
// out the clouds and backups to S3, whose SDKs take minutes to download and compile.
package main

//test:run ci
