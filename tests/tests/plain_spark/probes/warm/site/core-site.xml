<configuration>
  <!-- Only the jar of a run has this class, so a warm-up that reads this file fails. -->
  <property><name>io.compression.codecs</name><value>Plugins$OfSite</value></property>
</configuration>
