import com.sun.source.util.JavacTask;
import com.sun.source.util.Trees;
import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.List;
import java.util.Locale;
import java.util.Set;
import java.util.TreeSet;
import java.util.stream.Stream;
import javax.lang.model.element.Element;
import javax.lang.model.element.ExecutableElement;
import javax.lang.model.element.Modifier;
import javax.lang.model.element.TypeElement;
import javax.lang.model.element.VariableElement;
import javax.lang.model.type.TypeMirror;
import javax.lang.model.util.ElementFilter;
import javax.tools.JavaCompiler;
import javax.tools.ToolProvider;

/**
 * Prints the public API of the Java libraries in a directory, in the format of surface_test.go. It
 * reads only their source, so the types of other libraries appear under their simple names.
 */
final class Surface {
  private final JavacTask task;
  private final Set<String> facts = new TreeSet<>();

  private Surface(JavacTask task) {
    this.task = task;
  }

  public static void main(String[] arguments) throws IOException {
    Path root = Path.of(arguments[0]);
    List<Path> sources;
    try (Stream<Path> files = Files.walk(root)) {
      String pattern = "holdfast-[^/]+/src/main/java/.*/\\w+\\.java";
      sources = files.filter(file -> root.relativize(file).toString().matches(pattern)).toList();
    }
    JavaCompiler compiler = ToolProvider.getSystemJavaCompiler();
    var units = compiler.getStandardFileManager(null, null, null).getJavaFileObjectsFromPaths(sources);
    var options = List.of("-proc:none", "-encoding", "UTF-8");
    var task = (JavacTask) compiler.getTask(null, null, unresolved -> {}, options, null, units);
    Set<String> packages = new TreeSet<>();
    task.parse().forEach(unit -> packages.add(unit.getPackageName().toString()));
    packages.removeIf(name -> name.startsWith("holdfast.internal"));
    Surface surface = new Surface(task);
    for (String name : packages) {
      task.getElements().getPackageElement(name).getEnclosedElements().forEach(surface::add);
    }
    surface.facts.forEach(System.out::println);
  }

  private void add(Element element) {
    add(element.getEnclosingElement(), element);
  }

  private void add(Element owner, Element element) {
    Set<Modifier> modifiers = element.getModifiers();
    if (!modifiers.contains(Modifier.PUBLIC) && !modifiers.contains(Modifier.PROTECTED)) {
      return;
    }
    String name = element instanceof TypeElement ? element.toString() : owner + "#" + element;
    String subject = name.replace(" ", "");
    String kind = element.getKind().name().toLowerCase(Locale.ROOT);
    facts.add(subject + (modifiers.contains(Modifier.STATIC) ? " static " : " ") + kind);
    for (Modifier limit :
        List.of(Modifier.PROTECTED, Modifier.FINAL, Modifier.SEALED, Modifier.ABSTRACT)) {
      if (modifiers.contains(limit)) {
        facts.add(subject + " requires " + limit);
      }
    }
    if (element instanceof TypeElement type) {
      addSupertypes(subject, type);
      // The compiler omits interfaces of other libraries from the supertypes.
      for (var declared : Trees.instance(task).getTree(type).getImplementsClause()) {
        facts.add(subject + " implements " + declared);
      }
      type.getEnclosedElements().forEach(this::add);
      addInherited(type);
    } else if (element instanceof ExecutableElement method) {
      // Removing a checked exception breaks a catch clause, so the whole list must stay.
      facts.add(
          "%s returns %s throws [%s]"
              .formatted(subject, method.getReturnType(), method.getThrownTypes()));
      if (modifiers.contains(Modifier.ABSTRACT)) {
        facts.add(owner + " requires " + method);
      }
    } else if (element instanceof VariableElement field) {
      Object constant = field.getConstantValue();
      facts.add(subject + " is " + field.asType() + (constant == null ? "" : " = " + constant));
    }
  }

  /** A method that moves to one of the library's own superclasses is still there for callers. */
  private void addInherited(TypeElement type) {
    for (Element method : ElementFilter.methodsIn(task.getElements().getAllMembers(type))) {
      Element declarer = method.getEnclosingElement();
      if (declarer.getKind().isClass() && declarer.toString().startsWith("holdfast.")) {
        add(type, method);
      }
    }
  }

  private void addSupertypes(String subject, TypeElement type) {
    for (TypeMirror parent : task.getTypes().directSupertypes(type.asType())) {
      facts.add(subject + " extends " + parent);
      // The supertypes of the JDK's classes depend on its version.
      if (parent.toString().startsWith("holdfast.")) {
        addSupertypes(subject, (TypeElement) task.getTypes().asElement(parent));
      }
    }
  }
}
