<configuration>
  <property><name>shop.hive</name><value>read</value></property>
  <property><name>hadoop.caller.context.enabled</name><value>true</value></property>
</configuration>
