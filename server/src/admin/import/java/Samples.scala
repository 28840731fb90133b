// Writes samples.txt, with Scala 2.12: `scala Samples.scala > samples.txt`.
// Each line is the JSON that spark-jobserver shows for a result (or `!` and a part of the error), a
// tab, and the result's Java serialization in base64.
import scala.collection.{immutable, mutable}
import scala.collection.JavaConverters._

case class Total(words: Int, lines: Int)

object Samples {
  def sample(json: String, value: Any): Unit = {
    val bytes = new java.io.ByteArrayOutputStream
    val out = new java.io.ObjectOutputStream(bytes)
    out.writeObject(value)
    out.close()
    println(json + "\t" + java.util.Base64.getEncoder.encodeToString(bytes.toByteArray))
  }

  def main(arguments: Array[String]): Unit = {
    sample("null", null)
    sample("\"\\u00fc\\u0000\\ud83d\\ude00\"", "\u00fc\u0000\ud83d\ude00")
    sample("""[-1,9007199254740993,0.25,1.5,null,true,"2","3","c","()"]""",
      List[Any](-1, 9007199254740993L, 0.25, 1.5f, Double.NaN, true, 2.toShort, 3.toByte, 'c', ()))
    sample("[[],{},[],[5]]", List(Nil, Map(), None, Some(5)))
    sample("""{"a":2,"b":1}""", Map("a" -> 2L, "b" -> 1L))
    sample("""{"1":1,"2":2,"3":3,"4":4,"5":5}""", (1 to 5).map(n => n -> n).toMap)
    sample("""{"key":[[1,2],["a",1,0.5]]}""", Map('key -> Seq((1, 2), ("a", 1, 0.5))))
    sample("[1,2,3,4,5,6,7,8,9,10]", (1, 2, 3, 4, 5, 6, 7, 8, 9, 10))
    sample("""[[1,2],["a","a"],[true],[0.5]]""",
      Array[Any](Array(1, 2), Array("a", "a"), Array(true), Array(0.5)))
    sample("""[[1],["a"],[2,3]]""", List(Array(1).toSeq, Array("a").toSeq, mutable.ArrayBuffer(2, 3)))
    sample((0 to 41).mkString("[", ",", "]"), 0 +: (1 to 40).toVector :+ 41)
    sample("""{"a":[1,"b"]}""",
      new java.util.LinkedHashMap[String, Any](
        Map("a" -> new java.util.ArrayList[Any](List[Any](1, "b").asJava)).asJava))
    sample("[1,2]", java.util.Arrays.asList(1, 2))
    sample("!Total", Total(1, 2))
    sample("!Set", immutable.Set(1))
    val cycle = new java.util.ArrayList[Any]
    cycle.add(cycle)
    sample("!itself", cycle)
  }
}
