<?xml version="1.0" encoding="UTF-8"?>
<!-- Strimzi's OAuth library, which conftest.py adds to the class path of Apache Kafka. -->
<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <groupId>ottla.compat</groupId>
  <artifactId>strimzi-oauth</artifactId>
  <version>0</version>
  <packaging>pom</packaging>
  <properties>
    <strimzi.version>0.18.1</strimzi.version>
  </properties>
  <dependencies>
    <dependency>
      <groupId>io.strimzi</groupId>
      <artifactId>kafka-oauth-server</artifactId>
      <version>${strimzi.version}</version>
    </dependency>
    <dependency>
      <groupId>io.strimzi</groupId>
      <artifactId>kafka-oauth-client</artifactId>
      <version>${strimzi.version}</version>
    </dependency>
  </dependencies>
</project>
