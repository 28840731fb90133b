apiVersion: v2
name: doyen
description: A highly available job server for Apache Spark
type: application
version: 0.6.0
appVersion: "0.6.0"
kubeVersion: ">=1.27.0-0"
keywords: [spark, job-server]
